/**
 * Tests `writeRun`, which sends a run: a series of responses that differ only in a few bytes. The responses must arrive
 * as if each had been sent separately, however they are split into frames.
 */
import t from 'tap';
import { type EncodedRun, etcdserverpb, pushStreamHandler, toSafeInteger } from '@flotilla/wire';
import { iterate, serve } from './support/rpc-fixture.ts';

const { WatchResponse } = etcdserverpb;
/** Watch IDs whose protobuf encodings take zero, one and two bytes. */
const ids = Array.from({ length: 200 }, (_, i) => i);

/**
 * Returns a run (a series of nearly identical responses) with one watch response for each ID in `ids`. The
 * `cancel_reason` of each response has `reasonChars` characters.
 */
function runOf(reasonChars: number): EncodedRun {
  return {
    head: WatchResponse.encode({ header: { revision: 7 } }).finish(),
    middles: ids.map((watch_id) => WatchResponse.encode({ watch_id }).finish()),
    tail: WatchResponse.encode({ cancel_reason: 'r'.repeat(reasonChars) }).finish(),
  };
}

const sizes = [
  { name: 'of a few bytes', reasonChars: 10 },
  { name: 'of which only a few fit in one frame', reasonChars: 3_000 },
  { name: 'that together exceed the flow control windows', reasonChars: 12_000 },
  { name: 'that are each larger than a frame', reasonChars: 20_000 },
];

for (const { name, reasonChars } of sizes) {
  t.test(`writeRun preserves the content and order of a batch of gRPC responses ${name}`, async (t) => {
    const { watch, bugs } = await serve(t, 'flotilla', {
      watch: {
        Watch: pushStreamHandler((_requests, sink) => {
          t.ok(sink.writeRun, 'the lean server takes runs');
          sink.write({ watch_id: -1 });
          sink.writeRun?.(runOf(reasonChars));
          sink.writeRun?.(runOf(reasonChars));
          sink.write({ watch_id: -2 });
          sink.end();
        }),
      },
    });
    const seen: number[] = [];
    for await (const { header, watch_id, cancel_reason } of watch.Watch(iterate({ progress_request: {} }))) {
      const id = toSafeInteger(watch_id);
      seen.push(id);
      if (id < 0) continue;
      if (toSafeInteger(header?.revision) !== 7 || cancel_reason !== 'r'.repeat(reasonChars)) t.fail(`watch ${id}`);
    }
    t.same(seen, [-1, ...ids, ...ids, -2]);
    t.same(bugs, []);
  });
}
