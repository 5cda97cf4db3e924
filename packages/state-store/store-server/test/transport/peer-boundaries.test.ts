/** Tests the documented limits on what a member accepts from its peers, just below and just above each. */
import { setImmediate as turn } from 'node:timers/promises';
import { createManualClock, silentLogger, systemClock } from '@flotilla/base';
import { override } from '@flotilla/base/test/support/bench';
import { mebibyte, testBoundaries } from '@flotilla/base/test/support/boundaries';
import {
  connectRaw,
  data,
  framesToAnswer,
  headers,
  preface,
  putFields,
  settings,
  words,
} from '@flotilla/wire/test/support/raw-client';
import { kvService } from '@flotilla/wire';
import t from 'tap';
import { createServers } from '../../dist/servers.js';
import { encodeFrames } from '../../dist/transport/frame.js';
import { peerHandlers } from '../../dist/transport/peer-handlers.js';

const hello: Readonly<Record<string, string>> = {
  protocol: '1',
  cluster: '1',
  from: '2',
  to: '3',
  'last-index': '1',
  term: '1',
  revision: '1',
  history: '0'.repeat(16),
  'peer-urls': 'http://127.0.0.1:2380',
};
const snapshot = { index: 1, term: 1, config: { voters: [2n], votersOutgoing: [], learners: [] } };

testBoundaries(t, {
  // A message is judged by its declared length, so none of its bytes have to be sent.
  'the bytes of a Raft message': {
    limit: 256 * mebibyte,
    async attempt(bytes, t) {
      const { peer } = createServers(
        { grpcServer: 'flotilla', maxRequestBytes: 1 } as never,
        { logger: silentLogger } as never,
      );
      peer.add(kvService, { Put: () => ({}) });
      const connection = connectRaw(peer);
      t.teardown(() => connection.close());
      connection.send(
        preface,
        settings(),
        headers(1, putFields),
        data(1, Buffer.concat([Buffer.of(0), words(bytes)]), 0),
      );
      for (let turns = 0; turns < 3; turns++) await turn();
      const { ended, fields } = framesToAnswer(connection.of(1));
      if (ended) throw new Error(fields['grpc-message']);
    },
    refusal: /larger than max/u,
  },
  "the milliseconds of silence during a snapshot's transfer": {
    limit: 119_999,
    async attempt(ms, t) {
      const clock = createManualClock();
      override(t, systemClock, 'after', clock.after);
      const receiveSnapshot = ({ chunks }: { chunks: AsyncIterator<unknown> }) => chunks.next();
      const receiver = { refusal: () => undefined, standing: () => 'member', receiveSnapshot };
      const { Snapshot } = peerHandlers({ clusterId: 1n, self: 3n, receiver } as never);
      async function* send(): AsyncGenerator<Uint8Array> {
        yield* encodeFrames([{ type: 'snapshot', from: 2n, to: 3n, term: 1, snapshot }]);
        await new Promise<void>((resolve) => clock.after(ms, () => void turn().then(resolve)));
      }
      const context = { metadata: (key: string) => hello[key.replace('flotilla-', '')] };
      const transfer = (Snapshot as (...all: unknown[]) => AsyncIterator<unknown>)(send(), context).next();
      await Promise.all([transfer, turn().then(() => clock.advance(ms))]);
    },
    refusal: /nothing arrived for 120 s/u,
  },
});
