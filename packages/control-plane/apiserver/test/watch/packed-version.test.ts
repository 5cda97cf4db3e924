/**
 * Tests how the watch cache packs (compresses) object versions to save memory, and when its event window hands over
 * events for packing.
 */
import { systemClock } from '@flotilla/base';
import fc from 'fast-check';
import t from 'tap';
import { CacheEvent } from '../../dist/cache/cache-event.js';
import { createEventWindow } from '../../dist/cache/event-window.js';
import { createPacker, sizeOfVersion } from '../../dist/cache/packed-version.js';

const versionOf = (text: string) => ({
  key: 'a',
  revision: 1,
  apiVersion: 'v1',
  labels: {},
  fields: {},
  bytes: Buffer.from(text),
});

t.test("the watch cache's delta compression of objects is lossless for any content", async (t) => {
  const text = fc.string({ unit: fc.constantFrom('"', '\\', '3', 'ä', '😀', ''), maxLength: 4 });
  const pack = createPacker();
  let packedCount = 0;
  const check = fc.property(text, text, (name, phase) => {
    const version = versionOf(JSON.stringify({ name, spec: 'x'.repeat(200), phase }));
    const packed = pack(version);
    if (packed !== version) packedCount++;
    return packed.bytes.equals(version.bytes) && sizeOfVersion(packed) === version.bytes.length;
  });
  t.doesNotThrow(() => fc.assert(check));
  t.ok(packedCount > 50);
});

t.test('the watch cache does not delta-compress objects that have little in common', async (t) => {
  const pack = createPacker();
  for (const version of ['a', 'b'].map((letter) => versionOf(JSON.stringify({ data: letter.repeat(200) }))))
    t.equal(pack(version), version);
});

t.test(
  "the watch cache's event history calls onAged once per event, when the event expires or leaves the newest eighth of the history",
  async (t) => {
    const aged: number[] = [];
    const onAged = ({ revision }: CacheEvent): CacheEvent => {
      aged.push(revision);
      return new CacheEvent(revision, undefined, versionOf('aged'));
    };
    let nowMs = 0;
    const clock = { ...systemClock, monotonicMs: () => nowMs };
    const window = createEventWindow({ limits: { capacity: 16, maxBytes: Infinity, maxAgeMs: 10 }, clock, onAged }, 0);
    const revisions = Array.from({ length: 100 }, (_, index) => index + 1);
    for (const revision of revisions) window.push(new CacheEvent(revision, undefined, versionOf('young')));
    t.equal(
      window
        .after(96)
        .map(({ current }) => current?.bytes)
        .join(),
      'aged,aged,young,young',
    );
    nowMs = 11;
    window.expire();
    t.same(aged, revisions);
  },
);
