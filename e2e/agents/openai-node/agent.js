// Answers questions with a model that may look up the weather, as the SDK's own example does.
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import OpenAI from "openai";

const client = new OpenAI(); // key and address come from the environment

const getWeather = {
  type: "function",
  function: {
    name: "get_weather",
    description: "The weather in a city",
    parameters: { type: "object", properties: { city: { type: "string" } }, required: ["city"] },
    parse: JSON.parse,
    function: async ({ city }) => `Sunny in ${city}, 25 °C`,
  },
};

// Stands in for a vector store: the embedding of the topic selects a note.
async function noteOn(topic) {
  const { data } = await client.embeddings.create({ model: "text-embedding-3-small", input: topic });
  return data[0].embedding[0] > 0 ? "Use degrees Celsius." : "Be brief.";
}

async function answer(question, topic) {
  const messages = [{ role: "user", content: question }];
  if (topic) messages.unshift({ role: "system", content: await noteOn(topic) });
  const runner = client.chat.completions.runTools({ model: "gpt-4o", messages, tools: [getWeather] });
  return await runner.finalContent();
}

const server = createServer(async (request, response) => {
  if (request.method !== "POST") return response.end("ok");
  try {
    const { key } = await json(request);
    const text = await answer("What is the weather in Lisbon?", key);
    response.setHeader("Content-Type", "application/json").end(JSON.stringify({ answer: text }));
  } catch (error) {
    response.writeHead(502).end(String(error));
  }
});
server.listen(3000);
process.on("SIGTERM", () => process.exit());
