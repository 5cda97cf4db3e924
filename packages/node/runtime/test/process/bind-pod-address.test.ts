/**
 * Tests the preload script that binds Node.js servers in a pod to the pod's IP. The cases cover the forms of `listen`
 * and `bind` from the Node.js documentation.
 */
import { Socket } from 'node:dgram';
import { createRequire } from 'node:module';
import { Server } from 'node:net';
import t from 'tap';

const ip = '127.20.1.2';
const done = (): void => undefined;
const echo = (...args: unknown[]): unknown[] => args;
const load = createRequire(import.meta.url);
const script = load.resolve('../../dist/process/bind-pod-address.cjs');
const server = Object.assign(Server.prototype, { listen: echo }) as { listen: typeof echo };
const socket = Object.assign(Socket.prototype, { bind: echo }) as { bind: typeof echo };

/** Each case has the arguments of a call and, if the script changes them, the arguments that Node.js should receive. */
type Cases = readonly (readonly [given: unknown[], passed?: unknown[]])[];
const unspecified = [undefined, null, '', '0.0.0.0', '::'];

await t.test('the bind-pod-address preload changes nothing if POD_IP is not set', async (t) => {
  delete process.env['POD_IP'];
  load(script);
  t.strictSame(server.listen(80), [80]);
  Reflect.deleteProperty(load.cache, script);
  process.env['POD_IP'] = ip;
  load(script);
});

await t.test(
  "the bind-pod-address preload binds a wildcard server to the pod's IP, and leaves other servers unchanged",
  async (t) => {
    const cases: Cases = [
      [[], [0, ip]],
      [[done], [0, ip, done]],
      [[80], [80, ip]],
      [[null], [null, ip]],
      [[' 80 '], [' 80 ', ip]],
      [
        [80, done],
        [80, ip, done],
      ],
      [
        [80, 511, done],
        [80, ip, 511, done],
      ],
      ...unspecified.flatMap((host): Cases => [
        [
          [80, host, 511, done],
          [80, ip, 511, done],
        ],
        [
          [{ port: 80, host, ipv6Only: true, backlog: 5 }, done],
          [{ port: 80, host: ip, ipv6Only: false, backlog: 5 }, done],
        ],
      ]),
      ...[[80, 'localhost', done], ['/run/80', done], ['80.sock'], [true], [false]].map((given) => [given] as const),
      ...[{ port: 80, host: '::1' }, { port: 80, path: '/a' }, { port: 80, fd: 3 }, {}].map(
        (options): Cases[number] => [[options, done]],
      ),
    ];
    for (const [given, passed = given] of cases) t.strictSame(server.listen(...given), passed, JSON.stringify(given));
  },
);

await t.test(
  "the bind-pod-address preload binds a UDP socket with a fixed port to the pod's IP, and leaves client sockets unchanged",
  async (t) => {
    const cases: Cases = [
      [[53], [53, ip]],
      [
        [53, done],
        [53, ip, done],
      ],
      ...unspecified.flatMap((address): Cases => [
        [
          [53, address, done],
          [53, ip, done],
        ],
        [
          [{ port: 53, address, exclusive: true }, done],
          [{ port: 53, address: ip, exclusive: true }, done],
        ],
      ]),
      ...[[], [0], [done], [null], [53, '::1', done]].map((given) => [given] as const),
      ...[{}, { port: 0 }, { port: 53, fd: 3 }, { port: 53, address: '::1' }].map((options): Cases[number] => [
        [options, done],
      ]),
    ];
    for (const [given, passed = given] of cases) t.strictSame(socket.bind(...given), passed, JSON.stringify(given));
  },
);
