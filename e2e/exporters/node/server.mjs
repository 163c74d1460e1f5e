// Express with express-prom-bundle.
import { setTimeout as sleep } from "node:timers/promises";
import express from "express";
import promBundle from "express-prom-bundle";

const app = express();
app.use(promBundle(JSON.parse(process.env.OPTIONS)));
app.get("/health", (request, response) => response.end());
app.post("/run", async (request, response) => {
  await sleep(1000 * Number(request.query.seconds));
  response.status(Number(request.query.status)).end();
});
app.listen(Number(process.env.PORT), "127.0.0.1");
