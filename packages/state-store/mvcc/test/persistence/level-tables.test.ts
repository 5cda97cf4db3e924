/**
 * Tests that a corrupt LevelDB table is rejected before LevelDB reads it, and that an intact database is never
 * rejected.
 */
import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import { seededRandomness } from '@flotilla/base';
import { openDiskDatabase } from '@flotilla/mvcc';
import {
  compactAll,
  copyWith,
  flipped,
  isRejection,
  memoryDirectory,
  openLevel,
  tryOpening,
  tablesIn,
  createDamageTrials,
} from '../support/level-directory.ts';

const footerBytes = 48;
const randomness = seededRandomness(7);

/**
 * Creates a database with tables on two levels, by putting and deleting keys over several LevelDB sessions. Returns the
 * expected rows.
 */
async function makeDatabase(directory: string, options: { readonly compression: boolean }): Promise<readonly string[]> {
  const rows = new Map<string, string>();
  for (let life = 0; life < 6; life++) {
    const level = await openLevel(directory, options);
    for (let i = 0; i < 60; i++) {
      const key = `F/${String((i * 7 + life * 13) % 90).padStart(12, '0')}`;
      const value = `${life} `.repeat(4 + (i % 12));
      if (i % 9 === 8) await level.del(key);
      else await level.put(key, value);
      if (i % 9 === 8) rows.delete(key);
      else rows.set(key, value);
    }
    if (life === 2) await compactAll(level);
    await level.close();
  }
  return [...rows].map(([key, value]) => `${key}=${value}`).sort();
}

/**
 * Returns the length in bytes of the four varints at the start of a table footer, which are the offsets and lengths of
 * two blocks.
 */
function bytesSaidIn(footer: Uint8Array): number {
  const ends = [...footer.keys()].filter((at) => (footer[at] as number) < 128);
  return (ends[3] as number) + 1;
}

for (const compression of [true, false]) {
  t.test(`openDiskDatabase verifies ${compression ? 'compressed' : 'uncompressed'} LevelDB tables`, async (t) => {
    const root = memoryDirectory(t);
    const [directory, trial] = [join(root, 'whole'), join(root, 'trial')];
    const rows = await makeDatabase(directory, { compression });
    const tables = tablesIn(directory);
    // Uncompressed tables have many similar bytes, so testing every seventh byte is enough.
    const step = compression ? 1 : 7;
    const openWith = createDamageTrials(directory, trial);
    const rejected = (text: string) => ({ code: 'STATE_DAMAGED', message: new RegExp(`${text}.*Replace this member`) });

    t.test('an intact LevelDB database with several tables can be opened repeatedly', async (t) => {
      t.ok(tables.length > 1, `${tables.length} tables`);
      const kinds = tables.map((name) => readFileSync(join(directory, name)).at(-footerBytes - 5));
      t.strictSame(new Set(kinds), new Set([compression ? 1 : 0]), 'their indexes are compressed, or not');
      copyWith(directory, trial, { name: 'LOG', bytes: Buffer.of() });
      for (let i = 0; i < 3; i++) t.strictSame(await tryOpening(trial), rows);
    });

    t.test(
      "a flipped bit in any byte of a LevelDB table is detected, unless it is in the footer's padding",
      async (t) => {
        const name = tables.at(-1) as string;
        const whole = readFileSync(join(directory, name));
        const harmless: number[] = [];
        const wrong: unknown[] = [];
        const footer = whole.length - footerBytes;
        for (let offset = 0; offset < whole.length; offset += offset < footer ? step : 1) {
          const mask = 1 << Math.floor(8 * randomness.next());
          const found = await openWith({ name, bytes: flipped(whole, offset, mask) });
          if (isDeepStrictEqual(found, rows)) harmless.push(offset);
          else if (!isRejection(found, `${name}, offset`)) wrong.push({ offset, found });
        }
        t.strictSame(wrong, []);
        // The only harmless flips are in the footer's zero padding, between its block locations and its 8-byte magic
        // number.
        const from = footer + bytesSaidIn(whole.subarray(-footerBytes));
        const to = whole.length - 8;
        t.strictSame(
          harmless,
          [...harmless.keys()].map((i) => from + i),
        );
        t.equal(harmless.length, to - from);
      },
    );

    t.test("a flipped bit at a random offset is detected in each of a LevelDB database's tables", async (t) => {
      const wrong: unknown[] = [];
      for (const name of tables) {
        const whole = readFileSync(join(directory, name));
        for (let i = 0; i < 100; i++) {
          const offset = Math.floor(randomness.next() * (whole.length - footerBytes));
          const found = await openWith({ name, bytes: flipped(whole, offset, 1 << (i % 8)) });
          if (!isRejection(found, `${name}, offset`)) wrong.push({ name, offset, found });
        }
      }
      t.strictSame(wrong, []);
    });

    t.test('a truncated LevelDB table is rejected, wherever it was cut off', async (t) => {
      const [name] = tables as [string];
      const whole = readFileSync(join(directory, name));
      for (const length of [0, 1, 47, 48, 300, whole.length - footerBytes, whole.length - 1]) {
        t.match(
          await openWith({ name, bytes: whole.subarray(0, length) }),
          rejected(`${name} ends at offset ${length},`),
        );
      }
    });

    t.test('a LevelDB database with a missing table is rejected', async (t) => {
      copyWith(directory, trial, { name: 'LOG', bytes: Buffer.of() });
      rmSync(join(trial, tables[0] as string));
      t.match(await tryOpening(trial), rejected(`${tables[0] as string} is missing`));
    });

    t.test('extra bytes after the end of a LevelDB table are ignored', async (t) => {
      copyWith(directory, trial, { name: 'LOG', bytes: Buffer.of() });
      for (const name of tables) appendFileSync(join(trial, name), 'leftover');
      t.strictSame(await tryOpening(trial), rows);
    });

    t.test(
      'unfinished tables and manifests that a crash left next to the live LevelDB tables are ignored',
      async (t) => {
        copyWith(directory, trial, {
          name: '000999.ldb',
          bytes: readFileSync(join(directory, tables[0] as string)).subarray(0, 500),
        });
        writeFileSync(join(trial, '001000.ldb'), '');
        writeFileSync(join(trial, '001001.dbtmp'), 'MANIFEST-0');
        writeFileSync(join(trial, 'MANIFEST-001002'), 'half of a mani');
        t.strictSame(await tryOpening(trial), rows);
      },
    );
  });
}

t.test(
  'a LevelDB table with a corrupt key length, which would make LevelDB abort the process, is rejected',
  async (t) => {
    const root = memoryDirectory(t);
    const directory = join(root, 'whole');
    const level = await openLevel(directory, { compression: false });
    for (const key of ['F', 'H', 'P']) await level.put(key, key);
    await compactAll(level);
    await level.close();
    const [name] = tablesIn(directory) as [string];
    const whole = readFileSync(join(directory, name));
    // An entry starts with the lengths of its key's shared and unshared parts. The one-letter key has length 9, because
    // LevelDB appends eight bytes to every key.
    t.strictSame([...whole.subarray(0, 2)], [0, 9]);
    copyWith(directory, join(root, 'trial'), { name, bytes: flipped(whole, 1, 8) });
    t.match(await tryOpening(join(root, 'trial')), {
      code: 'STATE_DAMAGED',
      message: new RegExp(`${name}, offset 0: checksum mismatch in a block`),
    });
  },
);

t.test(
  'openDiskDatabase reports a database that another LevelDB instance is writing to as locked, never as damaged',
  async (t) => {
    const directory = join(memoryDirectory(t), 'used');
    const level = await openLevel(directory, { compression: true });
    let isDone = false;
    const write = async (): Promise<void> => {
      for (let i = 0; !isDone; i++) {
        await level.put(`key ${i % 10}`, `${i}`.repeat(500));
        await compactAll(level);
      }
    };
    const writing = write();
    try {
      for (let i = 0; i < 40; i++) {
        await t.rejects(openDiskDatabase({ directory, createIfMissing: false }), {
          code: 'STATE_LOCKED',
          message: /stop it first/,
        });
      }
    } finally {
      isDone = true;
      await writing;
      await level.close();
    }
  },
);
