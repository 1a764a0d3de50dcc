// express-session with connect-redis, and rate-limiter-flexible. Takes the URLs of two fronts.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const process = require("node:process");
const { RedisStore } = require("connect-redis");
const express = require("express");
const session = require("express-session");
const Redis = require("ioredis");
const { RateLimiterRedis } = require("rate-limiter-flexible");
const { createClient } = require("redis");

async function serve(url) {
  const store = new RedisStore({ client: await createClient({ url }).connect() });
  const app = express();
  app.use(session({ store, secret: "test", resave: false, saveUninitialized: false }));
  app.get("/visit", (request, response) => {
    request.session.visits = (request.session.visits ?? 0) + 1;
    response.json(request.session.visits);
  });
  app.get("/look", (request, response) => response.json(request.session.visits ?? 0));
  app.get("/leave", (request, response) => request.session.destroy(() => response.json(0)));
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  return { store, base: `http://127.0.0.1:${server.address().port}` };
}

async function checkSessions(urls) {
  const [first, second] = await Promise.all(urls.map(serve));
  let cookie = "";
  const get = async (site, path) => {
    const response = await fetch(site.base + path, { headers: { cookie } });
    cookie = response.headers.get("set-cookie")?.split(";")[0] ?? cookie;
    return response.json();
  };
  assert.equal(await get(first, "/visit"), 1);
  assert.equal(await get(second, "/visit"), 2);
  assert.equal(await get(first, "/look"), 2);
  assert.equal((await second.store.all()).length, 1);
  await get(second, "/leave");
  assert.equal(await get(first, "/look"), 0);
  assert.equal(await first.store.length(), 0);
}

async function checkLimits(urls) {
  const options = { points: 20, duration: 600 };
  const storeClient = await createClient({ url: urls[1] }).connect();
  const limiters = [
    new RateLimiterRedis({ ...options, storeClient: new Redis(urls[0]) }),
    new RateLimiterRedis({ ...options, storeClient, useRedisPackage: true }),
  ];
  const attempts = Array.from({ length: 60 }, (_, number) => limiters[number % 2].consume("ada"));
  const results = await Promise.allSettled(attempts);
  assert.equal(results.filter(({ status }) => status === "fulfilled").length, 20);
  assert.equal((await limiters[0].get("ada")).consumedPoints, 60);
  assert.ok(await limiters[1].delete("ada"));
  assert.equal((await limiters[0].consume("ada")).remainingPoints, 19);
}

const urls = process.argv.slice(2);
checkSessions(urls).then(() => checkLimits(urls)).then(() => process.exit(0));
