/**
 * Tests the verification of LevelDB's manifest, which lists the live tables. A corrupt manifest is rejected, but a
 * truncated one is accepted.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { isDeepStrictEqual } from 'node:util';
import { seededRandomness } from '@flotilla/base';
import {
  compactAll,
  copyWith,
  flipped,
  isRejection,
  manifestIn,
  memoryDirectory,
  openLevel,
  tryOpening,
  tablesIn,
  createDamageTrials,
} from '../support/level-directory.ts';

const blockBytes = 32 * 1024;
const longKey = (i: number): string => `${String(i).padStart(4, '0')}${'.'.repeat(1500)}`;

/**
 * Creates a database in a single LevelDB session, whose manifest has `edits` edits that each add a table. `keyOf`
 * supplies the keys, which appear in those edits.
 */
async function makeDatabase(directory: string, { edits, keyOf }: { edits: number; keyOf: (i: number) => string }) {
  const rows: string[] = [];
  const level = await openLevel(directory, { compression: true });
  for (let i = 0; i < edits; i++) {
    await level.put(keyOf(i), `${i}`);
    rows.push(`${keyOf(i)}=${i}`);
    await compactAll(level);
  }
  await level.close();
  return { name: manifestIn(directory), rows: rows.sort() };
}

function rejectedAt(name: string, offset?: number) {
  const place = offset === undefined ? `(${name}|CURRENT|is missing|cannot be)` : `${name}, offset ${offset}: `;
  return { code: 'STATE_DAMAGED', message: new RegExp(`${place}.*Replace this member`) };
}

t.test(
  'openDiskDatabase reads a LevelDB manifest that spans several blocks, and detects corruption anywhere in it',
  async (t) => {
    const root = memoryDirectory(t);
    const { name, rows } = await makeDatabase(join(root, 'whole'), { edits: 30, keyOf: longKey });
    const bytes = readFileSync(join(root, 'whole', name));
    t.ok(bytes.length > 2 * blockBytes, `${bytes.length} bytes`);
    const [table] = tablesIn(join(root, 'whole')) as [string];
    const whole = readFileSync(join(root, 'whole', table));
    copyWith(join(root, 'whole'), join(root, 'damaged'), { name: table, bytes: flipped(whole, 30, 4) });
    t.match(await tryOpening(join(root, 'damaged')), rejectedAt(table, 0), 'to its end: the last table is checked');

    const randomness = seededRandomness(3);
    for (let i = 0; i < 60; i++) {
      const offset = Math.floor(randomness.next() * bytes.length);
      copyWith(join(root, 'whole'), join(root, 'trial'), { name, bytes: flipped(bytes, offset, 1 << (i % 8)) });
      t.match(await tryOpening(join(root, 'trial')), rejectedAt(name), `a flip at ${offset}`);
    }

    // Zero the first block, so that valid records follow a block of zeros. LevelDB itself would silently skip the lost
    // records.
    const zeros = Buffer.from(bytes);
    zeros.fill(0, 0, blockBytes);
    copyWith(join(root, 'whole'), join(root, 'trial'), { name, bytes: zeros });
    t.match(await tryOpening(join(root, 'trial')), rejectedAt(name, 0));
    t.strictSame(await tryOpening(join(root, 'whole')), rows);
  },
);

t.test('openDiskDatabase handles damage to the LevelDB manifest of a small database', async (t) => {
  const root = memoryDirectory(t);
  const [directory, trial] = [join(root, 'whole'), join(root, 'trial')];
  const { name, rows } = await makeDatabase(directory, { edits: 3, keyOf: (i) => `key ${i}` });
  const bytes = readFileSync(join(directory, name));
  const open = createDamageTrials(directory, trial);
  const cutOff: unknown[] = [];

  t.test(
    'a LevelDB manifest truncated at any byte, as by a power loss, yields an earlier state or is rejected as damaged',
    async (t) => {
      for (let length = 0; length < bytes.length; length++) {
        const found = await open({ name, bytes: bytes.subarray(0, length) });
        if ('code' in found) t.match(found, rejectedAt(name), `cut off at ${length}`);
        else
          t.ok(
            found.every((row) => rows.includes(row)),
            `cut off at ${length}`,
          );
        cutOff.push(found);
      }
      cutOff.push(rows);
    },
  );

  t.test('a LevelDB manifest that ends in zeros or in a partial record is accepted', async (t) => {
    for (const more of [1, 6, 7, 4096, blockBytes, 3 * blockBytes]) {
      t.strictSame(await open({ name, bytes: Buffer.concat([bytes, Buffer.alloc(more)]) }), rows, `${more} zeros`);
    }
    for (const length of [1, 6, 7, 20]) {
      t.strictSame(await open({ name, bytes: Buffer.concat([bytes, bytes.subarray(0, length)]) }), rows);
    }
  });

  t.test('a LevelDB manifest with a flipped bit is either rejected or treated as truncated', async (t) => {
    const wrong: unknown[] = [];
    let rejections = 0;
    // Only every third bit is flipped, to keep the test fast.
    for (let bit = 0; bit < 8 * bytes.length; bit += 3) {
      const found = await open({ name, bytes: flipped(bytes, bit >> 3, 1 << (bit & 7)) });
      if (isRejection(found, trial)) rejections++;
      else if (!cutOff.some((other) => isDeepStrictEqual(found, other))) wrong.push({ bit, found });
    }
    t.strictSame(wrong, []);
    t.ok(rejections > 2 * bytes.length, `${rejections} refusals`);
  });

  t.test('a LevelDB manifest is rejected if zeros are followed by records in a later block', async (t) => {
    const padded = Buffer.concat([bytes, Buffer.alloc(blockBytes - bytes.length), bytes]);
    t.match(await open({ name, bytes: padded }), rejectedAt(name, bytes.length));
  });

  t.test('a LevelDB database is rejected if its CURRENT file is corrupt or names a missing manifest', async (t) => {
    const current = readFileSync(join(directory, 'CURRENT'));
    for (let bit = 0; bit < 8 * current.length; bit++) {
      const changed = flipped(current, bit >> 3, 1 << (bit & 7));
      t.match(await open({ name: 'CURRENT', bytes: changed }), rejectedAt(name), `a flip of bit ${bit}`);
    }
    for (let length = 0; length < current.length; length++) {
      t.match(await open({ name: 'CURRENT', bytes: current.subarray(0, length) }), rejectedAt(name));
    }
  });

  t.test('rejecting a corrupt LevelDB manifest leaves the database directory unchanged', async (t) => {
    copyWith(directory, trial, { name, bytes: flipped(bytes, 0, 1) });
    const before = readdirSync(trial).map((file) => [file, readFileSync(join(trial, file), 'hex')]);
    t.match(await tryOpening(trial), rejectedAt(name, 0));
    t.strictSame(
      readdirSync(trial).map((file) => [file, readFileSync(join(trial, file), 'hex')]),
      before,
    );
  });
});
