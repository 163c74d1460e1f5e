// Express with express-prom-bundle.
import { setTimeout as sleep } from "node:timers/promises";
import express from "express";
import promBundle from "express-prom-bundle";

const app = express();
app.use(promBundle(JSON.parse(process.env.OPTIONS)));
app.get("/health", (request, response) => response.end());

async function run(request, response) {
  await sleep(1000 * Number(request.query.seconds));
  response.status(Number(request.query.status)).end();
}

app.post(["/run", "/threads/:id/run"], run);
// A client that can only stream with GET starts its run with a quick POST.
app.post("/start", async (request, response) => response.status(202).end(await sleep(100)));
app.get("/run", run);
app.listen(Number(process.env.PORT), "127.0.0.1");
