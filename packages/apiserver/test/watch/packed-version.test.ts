import fc from 'fast-check';
import t from 'tap';
import { createPacker, sizeOfVersion } from '../../dist/cache/packed-version.js';

const versionOf = (text: string) => ({
  key: 'a',
  revision: 1,
  apiVersion: 'v1',
  labels: {},
  fields: {},
  bytes: Buffer.from(text),
});

t.test('a packed version gives back its bytes, whatever they are', async (t) => {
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

t.test('versions that have little in common stay as they are', async (t) => {
  const pack = createPacker();
  for (const version of ['a', 'b'].map((letter) => versionOf(JSON.stringify({ data: letter.repeat(200) }))))
    t.equal(pack(version), version);
});
