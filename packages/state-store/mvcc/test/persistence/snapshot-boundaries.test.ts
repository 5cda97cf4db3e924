/** Tests the documented limit on a row of a snapshot, just below and just above it. */
import { mebibyte, testBoundaries } from '@flotilla/base/test/support/boundaries';
import t from 'tap';
import { decodeHead, headBytes } from '../../dist/persistence/format/rows.js';
import { SnapshotReader, streamSnapshot } from '../../dist/persistence/snapshot-stream.js';

testBoundaries(t, {
  // A row is judged by its header, so none of its bytes have to be sent.
  'the bytes of a snapshot row': {
    limit: 256 * mebibyte,
    async attempt(bytes) {
      const reader = new SnapshotReader({});
      const head = decodeHead(new Uint8Array(headBytes));
      for await (const prelude of streamSnapshot({ rows: () => [] } as never, { head, clusterId: 1n }))
        reader.read(prelude);
      const header = Buffer.alloc(8);
      header.writeUInt32BE(bytes - header.length, 4);
      reader.read(header);
    },
    refusal: /a row exceeds the maximum size/u,
  },
});
