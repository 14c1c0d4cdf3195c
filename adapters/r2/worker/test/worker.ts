/** Runs the Worker in Cloudflare's runtime on this machine, with a client for it. */
import http from "node:http";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import { Miniflare, Response } from "miniflare";

export const TOKEN = "the-token-of-the-tests";

/** The folder of the package. The compiled tests run in `build/test`. */
const ROOT = fileURLToPath(new URL("../..", import.meta.url));
export const MAIN = `${ROOT}/build/src/index.js`;
/** The Worker with a bucket that can be slow or fail. */
export const MAIN_WITH_FAULTS = `${ROOT}/test/faulty-bucket.mjs`;

export interface WorkerResponse {
  status: number;
  headers: http.IncomingHttpHeaders;
  body: Buffer;
  text: string;
}

export interface RequestOptions {
  method?: string;
  headers?: http.OutgoingHttpHeaders;
  body?: string | Buffer;
}

/** Returns the code in an error document, or `undefined` if the response has another body. */
export const errorCode = (response: WorkerResponse): string | undefined =>
  /^<\?xml [^>]*>\s<Error><Code>(\w+)<\/Code><Message>[^<>]+<\/Message><\/Error>\s$/.exec(response.text)?.[1];

/** Returns whether the response came from the cache, and its body. */
export const sourceAndText = ({ headers, text }: WorkerResponse): unknown[] => [headers["x-leasehold-cache"], text];

export class TestWorker {
  readonly #miniflare: Miniflare;
  readonly #url: URL;
  readonly #agent = new http.Agent({ keepAlive: true });
  readonly #log: string[];

  private constructor(miniflare: Miniflare, url: URL, log: string[]) {
    this.#miniflare = miniflare;
    this.#url = url;
    this.#log = log;
  }

  static async start(bindings: Record<string, string>, main = MAIN): Promise<TestWorker> {
    const log: string[] = [];
    const miniflare = new Miniflare({
      modules: true,
      scriptPath: main,
      modulesRoot: ROOT,
      modulesRules: [{ type: "ESModule", include: ["**/*.js", "**/*.mjs"] }],
      compatibilityDate: "2026-07-30",
      bindings,
      r2Buckets: ["BUCKET"],
      host: "127.0.0.1",
      port: 0,
      handleRuntimeStdio(stdout: Readable, stderr: Readable) {
        for (const stream of [stdout, stderr]) {
          stream.setEncoding("utf8").on("data", (text: string) => log.push(text));
        }
      },
    });
    return new TestWorker(miniflare, await miniflare.ready, log);
  }

  async stop(): Promise<void> {
    this.#agent.destroy();
    await this.#miniflare.dispose();
  }

  /** The output of the Worker so far. */
  get log(): string {
    return this.#log.join("");
  }

  get origin(): string {
    return this.#url.origin;
  }

  bucket() {
    return this.#miniflare.getR2Bucket("BUCKET");
  }

  async cache() {
    return (await this.#miniflare.getCaches()).open("leasehold");
  }

  /** Writes an entry into the cache, as the Worker would. */
  async putCacheEntry(path: string, body: string, headers: Record<string, string>): Promise<void> {
    await (await this.cache()).put(this.origin + path, new Response(body, { headers }));
  }

  /** Waits until the cache has an entry for `path`, without a request to the Worker. */
  async waitUntilCached(path: string): Promise<void> {
    for (let attempt = 0; attempt < 500; attempt += 1) {
      const entry = await (await this.cache()).match(this.origin + path);
      if (entry !== undefined) {
        await entry.arrayBuffer();
        return;
      }
    }
    throw new Error(`${path} was not cached`);
  }

  /** Sends a request, with the token unless `headers` contain another one. `path` is sent unchanged. */
  async request(path: string, { method = "GET", headers = {}, body }: RequestOptions = {}): Promise<WorkerResponse> {
    const { promise, resolve, reject } = Promise.withResolvers<WorkerResponse>();
    const allHeaders = { authorization: `Bearer ${TOKEN}`, ...headers };
    const hasLength = allHeaders["content-length"] !== undefined || allHeaders["transfer-encoding"] !== undefined;
    if (body !== undefined && !hasLength) {
      allHeaders["content-length"] = Buffer.byteLength(body);
    }
    const { hostname, port } = this.#url;
    const options = { hostname, port, path, method, headers: allHeaders, agent: this.#agent };
    const request = http.request(options, (response) => {
      const chunks: Buffer[] = [];
      response.on("data", (chunk: Buffer) => chunks.push(chunk));
      response.on("error", reject);
      response.on("end", () => {
        const body = Buffer.concat(chunks);
        resolve({ status: response.statusCode ?? 0, headers: response.headers, body, text: body.toString() });
      });
    });
    request.on("error", reject);
    request.end(body);
    return promise;
  }

  /** Sends requests until the response comes from the cache. The Worker fills the cache after a response. */
  async requestCached(path: string, options: RequestOptions = {}): Promise<WorkerResponse> {
    await this.request(path);
    for (let attempt = 0; attempt < 500; attempt += 1) {
      const response = await this.request(path, options);
      if (response.headers["x-leasehold-cache"] === "HIT") {
        return response;
      }
    }
    throw new Error(`${path} was not cached`);
  }
}
