/**
 * Fuzzes every gRPC method and HTTP path of a store member. Each request must get a status, and none may trigger a bug
 * or leak memory.
 */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { seededRandomness } from '@flotilla/base';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import { gatewayRoutes } from '@flotilla/store-server';
import {
  type Method,
  authService,
  clusterService,
  electionService,
  healthService,
  kvService,
  leaseService,
  lockService,
  maintenanceService,
  watchService,
} from '@flotilla/wire';
import { methodTypes } from '@flotilla/wire/descriptor';
import { forgeBytes, forgeGarbage, forgeJson, forgeMessage } from './forge.ts';
import { callHttp, callRaw, framed, openSession } from './raw-calls.ts';
import { maxRequestBytes, startVictim } from './target-member.ts';

const requestsEach = Number(process.env['REQUESTS'] ?? sized({ small: 24, full: 100 }));

const methods: readonly Method[] = [
  kvService,
  watchService,
  leaseService,
  clusterService,
  maintenanceService,
  authService,
  lockService,
  electionService,
].flatMap((table) => Object.values<Method>(table));

const healthPaths = Object.values<Method>(healthService).map(({ path }) => path);

/** Only ends a call that hangs. Concurrent calls of UserAdd wait for each other's bcrypt. */
const hangMs = 120_000;

/** The gRPC status codes that a member must never return: INTERNAL (13), which indicates a bug, and DATA_LOSS (15). */
const bugStatuses = new Set([13, 15]);
/**
 * Returns true if a JSON error has the gRPC code UNKNOWN. etcd uses that code for some ordinary rejections, and it maps
 * to HTTP 500.
 */
const isUnknown = (text: string): boolean => /"code":2[,}]/.test(text);
/**
 * Matches the error for a request that cannot be decoded. This is the only case in which the status INTERNAL is
 * acceptable.
 */
const unreadable = /unmarshal|decod|invalid|index out of range|message/i;

t.test(
  'every gRPC method of a store member answers fuzzed requests with a status, without internal errors',
  async (t) => {
    const victim = await startVictim(t);
    const randomness = seededRandomness(seed);
    const random = (): number => randomness.next();
    const session = await openSession(victim.clientPort);
    t.teardown(() => session.destroy());
    const memory: number[] = [];
    for (let round = 0; round < 4; round++) {
      for (const { path, kind } of methods) {
        const { request } = methodTypes(path);
        const forged = Array.from({ length: requestsEach / 4 }, () => {
          const isGarbage = random() < 0.3;
          return { isGarbage, bytes: isGarbage ? forgeGarbage(random, request) : forgeMessage(random, request) };
        });
        const answers = await Promise.all(
          forged.map(async ({ isGarbage, bytes }) => ({
            isGarbage,
            bytes,
            ...(await callRaw(session, { path, body: framed(bytes), timeoutMs: kind === 'unary' ? hangMs : 200 })),
          })),
        );
        for (const { grpcStatus, message, bytes, isGarbage } of answers) {
          const isWrong =
            (grpcStatus === undefined && kind === 'unary' && !path.startsWith('/v3')) ||
            (grpcStatus !== undefined &&
              bugStatuses.has(grpcStatus) &&
              !(grpcStatus === 13 && unreadable.test(message)));
          if (isWrong)
            t.fail(`${path}: status ${grpcStatus} "${message}"`, { bytes: bytes.toString('hex'), isGarbage, seed });
        }
        await victim.probe();
      }
      memory.push(await victim.usedMebibytes());
    }
    t.comment(`in use after each round: ${memory.map((value) => value.toFixed(0)).join(', ')} MiB`);
    const [, second = 0] = memory;
    await until(
      'the member retains at most 16 MiB more than after the second round',
      async () => (await victim.usedMebibytes()) - second <= 16,
    );
    t.strictSame(victim.bugs(), [], `SEED=${seed}`);
  },
);

t.test(
  'a store member rejects unknown methods, oversized messages and a wrong content type with the proper status',
  async (t) => {
    const victim = await startVictim(t);
    const session = await openSession(victim.clientPort);
    t.teardown(() => session.destroy());
    const put = '/etcdserverpb.KV/Put';
    const call = (raw: Parameters<typeof callRaw>[1]) => callRaw(session, { timeoutMs: hangMs, ...raw });
    t.match(await call({ path: '/etcdserverpb.KV/Nothing', body: framed(Buffer.alloc(0)) }), { grpcStatus: 12 });
    t.match(await call({ path: '/nobody', body: Buffer.alloc(0) }), { grpcStatus: 12 });
    t.match(await call({ path: put, body: framed(Buffer.alloc(0)) }), {
      grpcStatus: 3,
      message: 'etcdserver: key is not provided',
    });
    const large = Buffer.alloc(maxRequestBytes + 600 * 1024, 'x');
    t.match(await call({ path: put, body: framed(large) }), { grpcStatus: 8 });
    t.match(await call({ path: put, body: framed(Buffer.alloc(10), 2 ** 32 - 1) }), { grpcStatus: 8 });
    const text = await call({ path: put, body: framed(Buffer.alloc(0)), headers: { 'content-type': 'text/plain' } });
    t.equal(text.httpStatus, 415);
    const randomness = seededRandomness(seed);
    for (const path of healthPaths) await callRaw(session, { path, body: framed(forgeBytes(() => randomness.next())) });
    await victim.probe();
    t.strictSame(victim.bugs(), []);
  },
);

t.test(
  'every HTTP path of a store member answers fuzzed requests with a status, without internal errors',
  async (t) => {
    const victim = await startVictim(t);
    const randomness = seededRandomness(seed);
    const random = (): number => randomness.next();
    for (const [name, { path, kind }] of Object.entries(gatewayRoutes)) {
      const { request } = methodTypes(path);
      const calls = Array.from({ length: requestsEach / 4 }, () => {
        const method = random() < 0.9 ? 'POST' : 'DELETE';
        const body = random() < 0.7 ? JSON.stringify(forgeJson(random, request)) : forgeBytes(random);
        return callHttp(victim.clientPort, {
          method,
          path: `/v3/${name}`,
          body,
          timeoutMs: kind === 'unary' ? hangMs : 200,
        });
      });
      for (const { status, text } of await Promise.all(calls)) {
        const isWrong =
          (status === undefined && kind === 'unary' && !/lock|election/.test(name)) ||
          (status === 500 && !isUnknown(text));
        if (isWrong) t.fail(`${name}: ${status} ${text.slice(0, 200)}`, { seed });
      }
      await victim.probe();
    }
    for (const path of [
      '/health',
      '/version',
      '/metrics',
      '/livez',
      '/readyz',
      '/',
      '/v3/nothing',
      '/%',
      '//',
      '/health?exclude=%',
    ]) {
      for (const method of ['GET', 'POST', 'PUT', 'HEAD', 'OPTIONS', 'TRACE']) {
        const { status } = await callHttp(victim.clientPort, {
          method,
          path,
          body: 'x'.repeat(1000),
          timeoutMs: hangMs,
        });
        t.ok(status !== undefined && status < 500, `${method} ${path}: ${status}`);
      }
    }
    const large = await callHttp(victim.clientPort, {
      method: 'POST',
      path: '/v3/kv/put',
      body: JSON.stringify({ key: 'a', value: 'x'.repeat(2_000_000) }),
      timeoutMs: hangMs,
    });
    t.ok(large.status === undefined || [413, 429].includes(large.status), `a large body: ${large.status}`);
    await victim.probe();
    t.strictSame(victim.bugs(), [], `SEED=${seed}`);
  },
);
