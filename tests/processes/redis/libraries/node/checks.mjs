// Node's libraries for sessions, caches, limits and locks. Takes the URLs of two fronts.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import process from "node:process";
import { createKeyv } from "@keyv/redis";
import AsyncRateLimiter from "async-ratelimiter";
import { RedisStore as SessionStore } from "connect-redis";
import express from "express";
import { rateLimit } from "express-rate-limit";
import session from "express-session";
import Redis from "ioredis";
import { RedisStore as LimitStore } from "rate-limit-redis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { createClient } from "redis";
import { Mutex, Semaphore } from "redis-semaphore";
import Redlock from "redlock";
import { IORedisRateLimiter, NodeRedisRateLimiter } from "rolling-rate-limiter";

const URLS = process.argv.slice(2);
const LIMIT = 20;
const ATTEMPTS = 60;
const TEN_MINUTES = 600_000;

async function expressSession() {
  const [first, second] = await Promise.all(URLS.map(serveSessions));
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

async function serveSessions(url) {
  const store = new SessionStore({ client: await nodeRedis(url) });
  const app = express();
  app.use(session({ store, secret: "test", resave: false, saveUninitialized: false }));
  app.get("/visit", (request, response) => {
    request.session.visits = (request.session.visits ?? 0) + 1;
    response.json(request.session.visits);
  });
  app.get("/look", (request, response) => response.json(request.session.visits ?? 0));
  app.get("/leave", (request, response) => request.session.destroy(() => response.json(0)));
  return { store, base: await listen(app) };
}

async function keyv() {
  await checkKeyv(createKeyv);
}

// Version 5 sends a MULTI over several keys for `hasMany`, where later ones send MGET.
async function keyv5() {
  await checkKeyv(createRequire(`${process.cwd()}/keyv-5/`)("@keyv/redis").createKeyv);
}

async function checkKeyv(create) {
  const [first, second] = URLS.map((url) => create(url, { namespace: "keyv" }));
  // Keyv answers as if a key were missing, and reports the error only as an event.
  const errors = [];
  for (const cache of [first, second]) cache.on("error", (error) => errors.push(error));
  await first.set("a", { name: "Ada" }, TEN_MINUTES);
  await first.setMany([{ key: "b", value: 2 }, { key: "c", value: 3, ttl: TEN_MINUTES }]);
  assert.deepEqual(await second.get("a"), { name: "Ada" });
  assert.deepEqual(await second.getMany(["b", "missing", "c"]), [2, undefined, 3]);
  assert.deepEqual(await second.hasMany(["a", "missing", "c"]), [true, false, true]);
  assert.ok(await second.deleteMany(["a", "b"]));
  assert.deepEqual(await first.hasMany(["a", "b", "c"]), [false, false, true]);
  await first.clear();
  assert.equal(await second.has("c"), false);
  assert.deepEqual(errors, []);
}

async function rateLimiterFlexible() {
  const options = { points: LIMIT, duration: 600 };
  const storeClient = await nodeRedis(URLS[1]);
  const limiters = [
    new RateLimiterRedis({ ...options, storeClient: new Redis(URLS[0]) }),
    new RateLimiterRedis({ ...options, storeClient, useRedisPackage: true }),
  ];
  const consume = (limiter) => limiter.consume("ada").then(() => true, () => false);
  assert.equal(await countPassed(limiters, consume), LIMIT);
  assert.equal((await limiters[0].get("ada")).consumedPoints, ATTEMPTS);
  assert.ok(await limiters[1].delete("ada"));
  assert.equal((await limiters[0].consume("ada")).remainingPoints, LIMIT - 1);
}

async function expressRateLimit() {
  const serve = async (url) => {
    const client = await nodeRedis(url);
    const store = new LimitStore({ sendCommand: (...command) => client.sendCommand(command) });
    const app = express();
    app.use(rateLimit({ store, limit: LIMIT, windowMs: TEN_MINUTES }));
    app.get("/", (_request, response) => response.end());
    return listen(app);
  };
  const visit = async (base) => {
    const { status } = await fetch(base);
    assert.ok([200, 429].includes(status), `status ${status}`);
    return status === 200;
  };
  assert.equal(await countPassed(await Promise.all(URLS.map(serve)), visit), LIMIT);
}

// A sliding window in a sorted set, changed by a script.
async function asyncRateLimiter() {
  const limiters = URLS.map((url) => new AsyncRateLimiter({ db: new Redis(url), max: LIMIT }));
  const consume = async (limiter) => (await limiter.get({ id: "ada" })).remaining > 0;
  assert.equal(await countPassed(limiters, consume), LIMIT);
  assert.equal((await limiters[0].get({ id: "bob" })).remaining, LIMIT);
}

// A sliding window in a sorted set, changed by a MULTI.
async function rollingRateLimiter() {
  const options = { namespace: "rolling:", interval: TEN_MINUTES, maxInInterval: LIMIT };
  const limiters = [
    new IORedisRateLimiter({ ...options, client: new Redis(URLS[0]) }),
    new NodeRedisRateLimiter({ ...options, client: await nodeRedis(URLS[1]) }),
  ];
  assert.equal(await countPassed(limiters, async (one) => !(await one.limit("ada"))), LIMIT);
  await limiters[0].clear("ada");
  assert.equal((await limiters[1].limitWithInfo("ada")).actionsRemaining, LIMIT - 1);
}

// Each Redlock has one front as its only server, because two fronts are not independent.
async function redlock() {
  const clients = connections(6);
  const errors = [];
  const acquire = (client) =>
    new Redlock([client])
      .on("clientError", (error) => errors.push(error))
      .lock("lock:redlock", TEN_MINUTES);
  for (let round = 0; round < 2; round++) {
    const results = await Promise.allSettled(clients.map(acquire));
    const holders = results.filter(({ status }) => status === "fulfilled");
    assert.deepEqual(errors, []);
    assert.equal(holders.length, 1);
    const lock = await holders[0].value.extend(TEN_MINUTES);
    await lock.unlock();
  }
}

async function redisSemaphoreMutex() {
  await checkHolders(1, (client, options) => new Mutex(client, "report", options));
}

async function redisSemaphore() {
  await checkHolders(3, (client, options) => new Semaphore(client, "printers", 3, options));
}

// Lets eight connections compete, in several rounds to show that a release frees the place.
async function checkHolders(places, create) {
  const clients = connections(8);
  for (let round = 0; round < 5; round++) {
    const locks = clients.map((client) => create(client, { acquireAttemptsLimit: 1 }));
    const acquired = await Promise.all(locks.map((lock) => lock.tryAcquire()));
    const holders = locks.filter((_, index) => acquired[index]);
    assert.equal(holders.length, places);
    // A lock that adopts a holder's identifier renews it, as the holder's timer does.
    const { identifier } = holders[0];
    const adopted = create(clients[round], { identifier, acquiredExternally: true });
    assert.ok(await adopted.tryAcquire());
    adopted.stopRefresh();
    await Promise.all(holders.map((lock) => lock.release()));
  }
}

// Makes all attempts at once, alternating between the limiters.
async function countPassed(limiters, attempt) {
  const attempts = Array.from({ length: ATTEMPTS }, (_, number) => attempt(limiters[number % 2]));
  return (await Promise.all(attempts)).filter(Boolean).length;
}

function connections(count) {
  return Array.from({ length: count }, (_, number) => new Redis(URLS[number % 2]));
}

function nodeRedis(url) {
  return createClient({ url }).connect();
}

async function listen(app) {
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

async function main() {
  assert.equal(URLS.length, 2, "pass the URLs of two fronts");
  const checks = [
    expressSession,
    keyv,
    keyv5,
    rateLimiterFlexible,
    expressRateLimit,
    asyncRateLimiter,
    rollingRateLimiter,
    redlock,
    redisSemaphoreMutex,
    redisSemaphore,
  ];
  for (const check of checks) {
    try {
      await check();
      console.log(`ok ${check.name}`);
    } catch (error) {
      console.log(`FAILED ${check.name}:`, error);
      process.exitCode = 1;
    }
  }
  // The open connections and servers would keep the process alive.
  process.exit();
}

await main();
