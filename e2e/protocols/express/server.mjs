// An agent on Express and the Vercel AI SDK. The prompt selects how its run ends.
import { setTimeout as sleep } from "node:timers/promises";
import { streamText } from "ai";
import { MockLanguageModelV3 } from "ai/test";
import express from "express";

async function* parts(prompt) {
  yield { type: "text-start", id: "0" };
  yield { type: "text-delta", id: "0", delta: prompt };
  await sleep(prompt === "slow" ? 2000 : 50);
  if (prompt === "cut") throw new TypeError("terminated"); // as fetch does when the provider's connection breaks
  if (prompt === "fail") yield { type: "error", error: new Error("overloaded") };
  yield { type: "text-end", id: "0" };
  const finishReason = { unified: prompt === "fail" ? "error" : "stop" };
  yield { type: "finish", finishReason, usage: { inputTokens: {}, outputTokens: {} } };
}

const app = express().set("env", "production").set("trust proxy", 1).use(express.json());
app.get("/client", (request, response) => response.json([request.ip, request.protocol]));
app.post("/chat", ({ body: { prompt } }, response) => {
  if (!prompt) return response.sendStatus(400);
  if (prompt === "raise") throw new Error("the database is down");
  const doStream = async () => {
    if (prompt === "wrong key") throw new Error("Incorrect API key");
    return { stream: ReadableStream.from(parts(prompt)) };
  };
  return streamText({ model: new MockLanguageModelV3({ doStream }), prompt }).pipeUIMessageStreamToResponse(response);
});
app.listen(Number(process.argv[3]), process.argv[2]);
