/**
 * Tests that probes read only a bounded response. A pod answers its own probes, so it controls what the kubelet reads.
 * The probes here have a timeout of an hour, so only a size limit can end them.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { type Probe, events } from '@flotilla/api';
import {
  type HostileAnswer,
  compressedHealthAnswer,
  sendAnswer,
  serveHostileAnswer,
} from '@flotilla/wire/test/support/hostile-server';
import { FrameType, frame, words } from '@flotilla/wire/test/support/raw-client';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';

async function serveHttp(t: Test, answer: HostileAnswer): Promise<number> {
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy()).once('data', () => sendAnswer(socket, answer));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => void server.close());
  return (server.address() as AddressInfo).port;
}

t.test('HTTP and gRPC probes read only a bounded response from a hostile pod', async (t) => {
  const grpc = async (answer: HostileAnswer) => ({ grpc: { port: await serveHostileAnswer(t, answer) } });
  const http = async (opening: string, repeated: string) => ({
    httpGet: { port: await serveHttp(t, { opening: Buffer.from(opening), repeated: Buffer.from(repeated) }) },
  });
  const hints = 'HTTP/1.1 103 Early Hints\r\n\r\n';
  const honest = {
    'small-gzip': await grpc(compressedHealthAnswer(100)),
    'few-hints': await http(`${hints.repeat(3)}HTTP/1.1 200 OK\r\n\r\n`, 'an endless body'),
  };
  const hostile: Record<string, readonly [Partial<Probe>, RegExp]> = {
    'gzip-bomb': [await grpc(compressedHealthAnswer(20 << 20)), /larger than max \(\d+ vs. 10240\)/],
    'small-gzip-bomb': [await grpc(compressedHealthAnswer(1 << 20)), /after decompression larger than max 10240/],
    'window-updates': [await grpc({ repeated: frame(FrameType.WINDOW_UPDATE, 0, 0, words(1)) }), /sent more than/],
    'endless-hints': [await http('', hints), /too many 1xx/],
    'endless-header': [await http('HTTP/1.1 200 OK\r\nx: ', 'v'), /Header overflow/],
  };
  const bench = await openKubelet(t);
  // The servers run in the test process. The pods use hostNetwork so that their pod IP is the servers' address.
  const start = (name: string, action: Partial<Probe>) =>
    bench.createPod(name, {
      hostNetwork: true,
      terminationGracePeriodSeconds: 0,
      containers: [
        main(sh('exec sleep 3600'), { startupProbe: { ...action, periodSeconds: 60, timeoutSeconds: 3600 } }),
      ],
    });
  for (const [name, action] of Object.entries(honest)) await start(name, action);
  for (const [name, [action]] of Object.entries(hostile)) await start(name, action);
  for (const [name, [, expected]] of Object.entries(hostile)) {
    let failure: string | undefined;
    await until(async () => {
      const { items } = await bench.client.resource(events).list({ namespace: 'default' });
      failure = items.find((event) => event.involvedObject.name === name && event.reason === 'Unhealthy')?.message;
      return failure !== undefined;
    });
    t.match(failure, expected, name);
  }
  for (const name of Object.keys(honest)) await bench.podUntil(name, isReady);
});
