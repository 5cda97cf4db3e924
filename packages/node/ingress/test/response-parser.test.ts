/** Tests the parser of pods' responses against a table, and against Node's HTTP client on damaged responses. */
import { deepStrictEqual } from 'node:assert/strict';
import { type IncomingMessage, request } from 'node:http';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import fc from 'fast-check';
import t from 'tap';
import { ResponseParser } from '../dist/proxy/response-parser.js';

/** Parses a response that arrives in pieces of `size` bytes. The pod then closes the connection. */
function parse(response: string, { method = 'GET', size = Infinity } = {}) {
  const parser = new ResponseParser(method);
  const bytes = Buffer.from(response, 'latin1');
  const parts: Buffer[] = [];
  try {
    for (let at = 0; at < bytes.length; at += size) parts.push(parser.read(bytes.subarray(at, at + size)));
  } catch {
    return 'malformed';
  }
  const { isReusable } = parser;
  parser.end();
  if (!parser.isComplete) return 'incomplete';
  return { ...parser.head, body: Buffer.concat(parts).toString(), trailers: parser.trailers ?? {}, isReusable };
}

const ok = (rest: string): string => `HTTP/1.1 200 OK\r\n${rest}`;
const chunked = (rest: string): string => ok(`Transfer-Encoding: chunked\r\n\r\n${rest}`);
const empty = (header: string): string => ok(`${header}\r\ncontent-length: 0\r\n\r\n`);

const valid: readonly (readonly [response: string, body: string, isReusable: boolean])[] = [
  [ok('Content-Length: 5\r\n\r\nhello'), 'hello', true],
  [ok('content-length:\t002 \r\n\r\nhello'), 'he', false],
  [ok('\r\nuntil the end'), 'until the end', false],
  [chunked('2\r\nhe\r\n00A;c;a="b c"\r\nllo, world\r\n0\r\nSum: 1\r\n\r\n'), 'hello, world', true],
  [chunked('0\r\n\r\n\r\n'), '', false],
  [empty('Connection: x, Close'), '', false],
  [empty('a: 1\r\nA: caf\xc3\xa0\r\netag: 1\r\netag: 2\r\nset-cookie: a\r\nset-cookie: b\r\nconstructor: c'), '', true],
  ['HTTP/1.0 200\r\ncontent-length: 1\r\n\r\na', 'a', false],
  ['HTTP/1.0 200 OK\r\nconnection: Keep-Alive\r\ncontent-length: 1\r\n\r\na', 'a', true],
  ['HTTP/1.1 304 Not Modified\r\ncontent-length: 5\r\n\r\n', '', true],
  ['HTTP/1.1 204 \r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n', '', false],
  [`HTTP/1.1 103 Early Hints\r\nlink: a\r\n\r\n${ok('content-length: 1\r\n\r\na')}`, 'a', true],
];

const malformed = [
  '\0\0\x06\x04',
  'HTTP/2.0 200 OK\r\n\r\n',
  'HTTP/1.1 2000\r\n\r\n',
  'HTTP/1.1 200 OK\n\n',
  'HTTP/1.0 103 Early Hints\r\n\r\n',
  'HTTP/1.1 101 Switching\r\n\r\n',
  'HTTP/1.1 100 Continue\r\n\r\n'.repeat(101),
  ...['a : b', ': b', 'a', 'a: b\r\n c', 'a: b\rc', 'a: b\nc: d', 'a: \0', `a: ${'b'.repeat(17_000)}`].map(empty),
  ...['content-length: 0', 'transfer-encoding: chunked', `${'a: b\r\n'.repeat(3000)}a: b`].map(empty),
  ...['', '-1', '+1', '1e3', '0x1', '1 1', '9'.repeat(16)].map((length) => ok(`content-length: ${length}\r\n\r\n`)),
  ...['', 'gzip, chunked', 'chunked, chunked', 'xchunked'].map((name) => ok(`transfer-encoding: ${name}\r\n\r\n`)),
  ...['\r\n', '-1\r\n', '0x1\r\n', '1 \r\n', '1\n', '1;a\nb\r\n', `${'f'.repeat(14)}\r\n`].map(chunked),
  ...['1\r\nab\r\n', '1\r\na\n', `1;${'a'.repeat(17_000)}`, '0\r\ncontent-length: 1\r\n\r\n'].map(chunked),
  chunked(`0\r\n${'a: b\r\n'.repeat(3000)}`),
];

/** Returns what Node's client makes of a response, or undefined if it reports an error. */
function parseWithNode(response: string): Promise<object | undefined> {
  const socket = new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => done() });
  return new Promise((resolve) => {
    const read = async (answer: IncomingMessage): Promise<object> => {
      const body = await text(answer);
      return { status: answer.statusCode, headers: { ...answer.headers }, body, trailers: { ...answer.trailers } };
    };
    request({ createConnection: () => socket as Socket })
      .on('response', (answer) => void read(answer).then(resolve, () => resolve(undefined)))
      .on('error', () => resolve(undefined))
      .on('socket', () => (socket.push(response, 'latin1'), socket.push(null)))
      .end();
  });
}

t.test('the parser finds the end of a valid response, however its bytes are split', async (t) => {
  for (const [response, body, isReusable] of valid) {
    for (const size of [1, 7, Infinity]) {
      const result = parse(response, { size });
      t.strictSame(
        typeof result === 'object' && [result.body, result.isReusable],
        [body, isReusable],
        JSON.stringify(response),
      );
    }
  }
  t.has(parse(ok('content-length: 5\r\n\r\n'), { method: 'HEAD' }), { isReusable: true });
  t.has(parse(chunked(`${'1\r\na\r\n'.repeat(9000)}0\r\n\r\n`)), { isReusable: true });
  for (const cut of [ok('a: b'), ok('content-length: 2\r\n\r\na'), chunked('1\r\na\r\n'), chunked('0\r\n')])
    t.equal(parse(cut), 'incomplete');
});

t.test('the parser refuses a response that is ambiguous or too long', async (t) => {
  for (const response of malformed)
    for (const size of [100, Infinity])
      t.equal(parse(response, { size }), 'malformed', JSON.stringify(response.slice(0, 80)));
});

t.test("a damaged response that leaves its connection reusable means the same to Node's client", async (t) => {
  const pieces = ['', '\r', '\n', '\r\n', 'content-length: 1\r\n', 'transfer-encoding: chunked\r\n'];
  const damage = fc.tuple(fc.nat(), fc.nat(2), fc.constantFrom(...pieces, ...' \t\0\x7f\xa0:;,="\\01af'.split('')));
  const original = fc.constantFrom(...valid.map(([response]) => response));
  const property = fc.asyncProperty(original, fc.array(damage, { maxLength: 3 }), async (whole, damages) => {
    const response = damages.reduce((before, [place, removed, added]) => {
      const at = place % before.length;
      return before.slice(0, at) + added + before.slice(at + removed);
    }, whole);
    const result = parse(response);
    if (typeof result === 'string' || !result.isReusable) return;
    const { isReusable: _, ...ours } = result;
    deepStrictEqual(ours, await parseWithNode(response));
  });
  await t.resolves(fc.assert(property, { numRuns: 2000, seed: 1 }));
});
