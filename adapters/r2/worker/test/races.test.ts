/** Reads that run at the same time as a write, a purge or another read. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { after, before, test } from "node:test";
import { MAIN_WITH_FAULTS, TOKEN, TestWorker, type WorkerResponse, sourceAndText } from "./worker.ts";

let worker: TestWorker;
before(async () => {
  worker = await TestWorker.start({ TOKEN, CACHE_SECONDS: "3600" }, MAIN_WITH_FAULTS);
});
after(() => worker.stop());

/** The duration of a slow read in milliseconds. */
const SLOW = 400;
/** The time in milliseconds within which the Worker fills the cache after a response. */
const CACHE_DELAY = 100;

const requestWithFault = (path: string, fault: string): Promise<WorkerResponse> =>
  worker.request(path, { headers: { "x-bucket-fault": `${fault} ${SLOW}` } });

for (const fault of ["slow-response", "slow-body"]) {
  for (const method of ["PURGE", "POST", "PUT", "DELETE"]) {
    test(`read with ${fault} during ${method} is not cached`, async () => {
      const key = `${fault}/${method}`;
      const bucket = await worker.bucket();
      await bucket.put(key, "one");
      const slowRead = requestWithFault(`/${key}`, fault);
      await sleep(SLOW / 2);
      if (method === "PURGE" || method === "POST") {
        await bucket.put(key, "two");
      }
      const path = method === "POST" ? `/${key}?purge` : `/${key}`;
      const { status } = await worker.request(path, method === "PUT" ? { method, body: "two" } : { method });
      assert.equal(status, method === "PUT" ? 200 : 204);
      assert.equal((await slowRead).text, "one");
      await sleep(CACHE_DELAY);
      const next = await worker.request(`/${key}`);
      assert.deepEqual([next.status, next.text === "one"], [method === "DELETE" ? 404 : 200, false]);
      if (method !== "DELETE") {
        assert.equal((await worker.requestCached(`/${key}`)).text, "two", "later reads are cached");
      }
    });
  }
}

test("slow read does not replace a newer cached value", async () => {
  const bucket = await worker.bucket();
  await bucket.put("newer", "one");
  const slowRead = requestWithFault("/newer", "slow-body");
  await sleep(SLOW / 2);
  await bucket.put("newer", "two");
  assert.equal((await worker.requestCached("/newer")).text, "two");
  assert.equal((await slowRead).text, "one");
  await sleep(CACHE_DELAY);
  assert.equal((await worker.request("/newer")).text, "two");
});

test("age includes the time of the read", async () => {
  await (await worker.bucket()).put("aged", "one");
  // Timers can be a millisecond early.
  await worker.request("/aged", { headers: { "x-bucket-fault": "slow-response 1100" } });
  // A request before the cache is filled would read the bucket, and cache a younger value.
  await worker.waitUntilCached("/aged");
  assert.ok(Number((await worker.requestCached("/aged")).headers.age) >= 1);
});

test("incomplete value is not cached", async () => {
  await (await worker.bucket()).put("broken", "whole");
  await assert.rejects(requestWithFault("/broken", "broken-body"));
  await sleep(CACHE_DELAY);
  assert.deepEqual(sourceAndText(await worker.request("/broken")), ["MISS", "whole"]);
});

test("replaced value without a purge expires", async () => {
  const shortLived = await TestWorker.start({ TOKEN, CACHE_SECONDS: "1" }, MAIN_WITH_FAULTS);
  try {
    const bucket = await shortLived.bucket();
    await bucket.put("k", "one");
    await shortLived.requestCached("/k");
    const replacedAt = Date.now();
    await bucket.put("k", "two");
    assert.equal((await shortLived.request("/k")).text, "one");
    while ((await shortLived.request("/k")).text === "one") {
      assert.ok(Date.now() - replacedAt < 1_500, "the old value did not expire");
      await sleep(20);
    }
  } finally {
    await shortLived.stop();
  }
});
