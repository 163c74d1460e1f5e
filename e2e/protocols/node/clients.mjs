// Calls a provider through the egress proxy, and prints the result. The base URLs come from the environment.
import { GoogleGenAI } from "@google/genai";
import OpenAI, { AzureOpenAI } from "openai";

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
  async azure(kind) {
    const options = {
      key: { apiKey: "azure-key" },
      endpoint: { apiKey: "azure-key", endpoint: process.env.AZURE_OPENAI_ENDPOINT },
      token: { azureADTokenProvider: async () => "entra-token" },
    };
    const client = new AzureOpenAI(options[kind]);
    // The path of the Responses API names no deployment.
    const call = kind === "token" ? client.responses.create({ model: "gpt" }) : client.chat.completions.create({ model: "gpt" });
    return call.then((response) => response.usage.prompt_tokens, (error) => error.message);
  },
};

console.log(await clients[process.argv[2]](process.argv[3]));
