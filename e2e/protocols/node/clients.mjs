// Calls a provider through the egress proxy, and prints the result. The base URLs come from the environment.
import { GoogleGenAI } from "@google/genai";
import OpenAI from "openai";

const clients = {
  async upload(path) {
    const file = await new GoogleGenAI({ apiKey: "key" }).files.upload({ file: path, config: { mimeType: "text/plain" } });
    return file.sizeBytes;
  },
  async generate(timeout) {
    const client = new GoogleGenAI({ apiKey: "key", httpOptions: { timeout: Number(timeout) } });
    return client.models.generateContent({ model: "gemini", contents: "?" }).catch((error) => error.status ?? error.name);
  },
  async chat(timeout) {
    const client = new OpenAI({ apiKey: "key", timeout: Number(timeout) });
    return (await client.chat.completions.create({ model: "gpt", messages: [] })).usage.prompt_tokens;
  },
};

console.log(await clients[process.argv[2]](process.argv[3]));
