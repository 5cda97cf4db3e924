/**
 * Tests that the API server limits how much it reads from webhooks, aggregated API servers, kubelets and proxied pods.
 */
import { once } from 'node:events';
import { request } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { gzipSync } from 'node:zlib';
import { sendAnswer } from '@flotilla/wire/test/support/hostile-server';
import t, { type Test } from 'tap';
import { askJson } from '../../dist/egress/ask-json.js';
import { sendRequest } from '../../dist/egress/send-request.js';
import { outside } from '../support/outside.ts';
import { kibibyte, mebibyte, testBoundaries } from '@flotilla/base/test/support/boundaries';
import { conversionAnswerMaxBytes } from '../../dist/custom/webhook-conversion.js';

async function serve(t: Test, opening: string | Buffer, repeated?: string): Promise<URL> {
  const answer = { opening: Buffer.from(opening), ...(repeated !== undefined && { repeated: Buffer.from(repeated) }) };
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy()).once('data', () => sendAnswer(socket, answer));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => void server.close());
  return new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
}

const ask = (url: URL): Promise<unknown> => askJson({ method: 'GET', url, outside, timeoutMs: 3_600_000 });
const hints = 'HTTP/1.1 103 Early Hints\r\n\r\n';
const ok = 'HTTP/1.1 200 OK\r\n';

t.test('the API server limits the size of a webhook response and never decompresses it', async (t) => {
  t.strictSame(await ask(await serve(t, `${hints}${ok}content-length: 2\r\n\r\n{}`)), {});
  await t.rejects(ask(await serve(t, `${ok}\r\n`, ' ')), { message: /too large: the limit is 3145728 bytes/ });
  await t.rejects(ask(await serve(t, `${ok}x: `, 'v')), { message: /Header overflow/ });
  await t.rejects(ask(await serve(t, '', hints)), { message: /too many 1xx/ });
  const zipped = gzipSync('{}');
  const head = Buffer.from(`${ok}content-encoding: gzip\r\ncontent-length: ${zipped.length}\r\n\r\n`);
  await t.rejects(ask(await serve(t, Buffer.concat([head, zipped]))), { code: 'NO_ANSWER' });
});

t.test('the error for a failed webhook call quotes only the first 2048 characters of the response', async (t) => {
  const url = await serve(t, `HTTP/1.1 500 Error\r\ncontent-length: 100000\r\n\r\n${'x'.repeat(100_000)}`);
  await t.rejects(ask(url), { message: /\("x{2048}"\)/ });
});

t.test('a proxied request fails if the backend sends an endless stream of 1xx responses', async (t) => {
  const url = await serve(t, '', hints);
  await t.rejects(
    sendRequest(() => request(url)),
    { code: 'INPUT_TOO_LARGE' },
  );
});

const answerOf = (bytes: number): string => `${ok}content-length: ${bytes}\r\n\r\n${'{}'.padEnd(bytes)}`;

testBoundaries(t, {
  "the bytes of a response's headers": {
    limit: 16 * kibibyte,
    margin: 64,
    attempt: async (bytes, t) => ask(await serve(t, `${`${ok}content-length: 2\r\nx: `.padEnd(bytes, 'x')}\r\n\r\n{}`)),
    refusal: /Header overflow/u,
  },
  'interim responses': {
    limit: 100,
    attempt: async (count, t) => ask(await serve(t, hints.repeat(count) + (count > 100 ? '' : answerOf(2)))),
    refusal: /too many 1xx/u,
  },
  "the bytes of a webhook's response, or of an aggregated server's discovery": {
    limit: 3 * mebibyte,
    attempt: async (bytes, t) => ask(await serve(t, answerOf(bytes))),
    refusal: /too large/u,
  },
  "the bytes of a conversion webhook's response": {
    limit: 16 * mebibyte,
    async attempt(bytes, t) {
      const url = await serve(t, answerOf(bytes));
      await askJson({ method: 'GET', url, outside, timeoutMs: 3_600_000, answerMaxBytes: conversionAnswerMaxBytes });
    },
    refusal: /too large/u,
  },
});
