/** Tests the limits on a probe's response, just below and just above each. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { withMemoryCap } from '@flotilla/base/test/support/boundaries';
import t, { type Test } from 'tap';
import { systemClock } from '@flotilla/base';
import { compressedHealthAnswer, serveHostileAnswer } from '@flotilla/wire/test/support/hostile-server';
import { frame } from '@flotilla/wire/test/support/raw-client';
import { runProbeAction } from '../../dist/probe/check.js';

async function probe(action: object, signal = new AbortController().signal): Promise<string> {
  const dial = async ({ port }: { port: number }) => {
    const socket = connect(port, '127.0.0.1');
    await once(socket, 'connect');
    return socket;
  };
  const target = {
    dial,
    clock: systemClock,
    container: { name: 'main' },
    podAddress: '127.0.0.1',
    timeoutMs: Infinity,
    signal,
  };
  const result = await runProbeAction(action, target as never);
  return result.success ? 'success' : result.message;
}

/** Answers with the text, and then keeps the connection open. */
async function answerWith(t: Test, text: string, onSent = (): void => undefined) {
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy()).once('data', () => socket.write(text, onSent));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => void server.close());
  return { httpGet: { port: (server.address() as AddressInfo).port } };
}

await t.test(
  'an HTTP probe accepts 256 KiB of headers',
  withMemoryCap(async (t) => {
    const withHeaders = (bytes: number) => answerWith(t, `HTTP/1.1 204 OK\r\nx: ${'v'.repeat(bytes)}\r\n\r\n`);
    t.equal(await probe(await withHeaders(256 * 1024 - 32)), 'success');
    t.match(await probe(await withHeaders(256 * 1024)), /Header overflow/);
  }),
);

await t.test(
  'an HTTP probe reads 10 KiB of the body',
  withMemoryCap(async (t) => {
    const withBody = (bytes: number) => `HTTP/1.1 200 OK\r\n\r\n${'x'.repeat(bytes)}`;
    t.equal(await probe(await answerWith(t, withBody(10 * 1024 + 1))), 'success');
    const stop = new AbortController();
    let sent = (): void => undefined;
    const isSent = new Promise<void>((resolve) => (sent = resolve));
    const waiting = probe(await answerWith(t, withBody(10 * 1024), () => sent()), stop.signal);
    await isSent;
    // The first probe has had its bytes by the time that a later one ends.
    await probe(await answerWith(t, withBody(10 * 1024 + 1)));
    t.equal(await Promise.race([waiting, Promise.resolve('still reading')]), 'still reading');
    stop.abort();
    await waiting;
  }),
);

await t.test(
  'a gRPC probe accepts a response of 10 KiB, and 128 KiB on its connection',
  withMemoryCap(async (t) => {
    const ask = async (opening?: Buffer) => probe({ grpc: { port: await serveHostileAnswer(t, { opening }) } });
    t.equal(await ask(compressedHealthAnswer(10 * 1024).opening), 'success');
    t.match(await ask(compressedHealthAnswer(10 * 1024 + 2).opening), /larger than max 10240/);
    // A client ignores frames of an unknown type.
    const afterPadding = (kibibytes: number) =>
      Buffer.concat([
        ...Array<Buffer>(kibibytes).fill(frame(0x77, 0, 0, Buffer.alloc(1024 - 9))),
        compressedHealthAnswer(2).opening ?? Buffer.of(),
      ]);
    t.equal(await ask(afterPadding(127)), 'success');
    t.match(await ask(Buffer.concat([afterPadding(129).subarray(0, 129 * 1024)])), /sent more than 131072 bytes/);
  }),
);
