/**
 * Damages every file in a store member's data directory in several ways, one damage at a time. If the member then
 * starts, it must have every entry that it acknowledged, remember its vote, and have a state that really existed.
 * Otherwise it must refuse to start, with an error that names the file, the position in it, and the remedy. `DAMAGES`
 * sets how many random positions are tried, and `SEED` selects other positions.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { cp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { seededRandomness } from '@flotilla/base';
import { sampled, sampledTests, seed, sized } from '@flotilla/base/test/support/test-run';
import { findContentEnd, enumerateDamages, filesUnder, shortKeyDamages } from './damage.ts';
import { type Image, type Past, makePast } from './image.ts';
import { damagedMembersComeBack, rolledBackMembersAreStopped } from './rejoin.ts';
import { type LoneStart, type Started, startAlone } from './lone-start.ts';

const more = Number(process.env['DAMAGES'] ?? sized({ small: 2, full: 8 }));
const remedy = /replace this member|start the version that wrote it|stop it first/i;
const place = /offset \d+|row [0-9a-f]+|is missing|rows|head|cannot be (read|opened)|unsupported format/;

/**
 * Checks the outcome of starting a member on damaged files, and returns the problems. An empty list means that the
 * outcome is acceptable.
 */
function wrongWith(start: LoneStart, image: Image, { entries, hashes }: Past, directory: string): readonly string[] {
  if (start.kind === 'refused') {
    const { code, message } = start;
    const expected = { 'an error code': code !== undefined, 'the file': message.includes(directory) };
    const more = { 'the place': place.test(message), 'the remedy': remedy.test(message) };
    const missing = Object.entries({ ...expected, ...more }).filter(([, holds]) => !holds);
    return missing.length === 0 ? [] : [`refused without ${missing.map(([what]) => what).join(', ')}: ${message}`];
  }
  return [
    ...(start.lastIndex === image.lastIndex ? [] : [`its log ends with ${start.lastIndex}, not ${image.lastIndex}`]),
    ...(start.term === image.term && start.vote === image.vote ? [] : ['it forgot its term or vote']),
    ...(hashes[start.appliedIndex] === start.stateHash
      ? []
      : [`its state hash at index ${start.appliedIndex} matches no state that existed`]),
    ...differingEntries(start, entries),
  ];
}

function differingEntries({ entries }: Started, known: Past['entries']): readonly string[] {
  return entries
    .filter((entry) => {
      const other = known[entry.index - 1];
      return other?.term !== entry.term || Buffer.compare(other.data, entry.data) !== 0;
    })
    .map(({ index }) => `its entry ${index} differs from the original`);
}

const past = await makePast();
t.teardown(() => past.plan.clean());

t.test(
  'a store member with a damaged file either starts without data loss, or refuses to start with a helpful error',
  async (t) => {
    t.equal(past.hashes.length, past.entries.length + 1);
    const randomness = seededRandomness(seed);
    const random = (): number => randomness.next();
    // Use /dev/shm if it exists, because files in memory serve equally well here and make the thousands of syncs much
    // faster.
    const directory = mkdtempSync(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'flotilla-damaged-'));
    t.teardown(() => rmSync(directory, { recursive: true, force: true }));
    for (const [image, sample] of sampledTests(past.images, 2)) {
      await t.test(image.name, sample, async (t) => {
        const names = await filesUnder(image.directory);
        const segments = names.filter((name) => name.startsWith('log/'));
        t.ok(segments.length >= 2, `${segments.length} segments`);
        t.ok(
          names.some((name) => name.endsWith('.ldb')),
          'tables on disk',
        );
        t.ok(
          names.some((name) => name.endsWith('.values')),
          'and files of values',
        );
        const counts = { started: 0, refused: 0, shortKeys: 0 };
        for (const name of names) {
          const content = await readFile(join(image.directory, name));
          const contentEnd = findContentEnd(content);
          const shortKeys = name.endsWith('.ldb') ? shortKeyDamages(content) : [];
          counts.shortKeys += shortKeys.length;
          for (const damage of [
            ...shortKeys,
            ...sampled(enumerateDamages(content.length, { random, more, contentEnd }), 3),
          ]) {
            await cp(image.directory, directory, { recursive: true });
            await damage.apply(join(directory, name));
            const start = await startAlone(image.plan, directory);
            counts[start.kind]++;
            const isMissed = shortKeys.includes(damage) && start.kind !== 'refused';
            const wrong = isMissed ? ['the damage was not detected'] : wrongWith(start, image, past, directory);
            t.strictSame(wrong, [], `${damage.name} ${name}, seed ${seed}`);
            await rm(directory, { recursive: true });
          }
        }
        t.comment(`${counts.started} starts, ${counts.refused} refusals`);
        t.ok(counts.started > 0 && counts.refused > 0);
        t.ok(counts.shortKeys > 0, 'a table begins with a short key');
      });
    }
  },
);

t.test(
  'a store member that restarts with a damaged file either catches up with the cluster or exits with an explanatory error',
  (t) => damagedMembersComeBack(t, past),
);

t.test('the leader stops a store member whose data directory was rolled back to an earlier copy or deleted', (t) =>
  rolledBackMembersAreStopped(t, past),
);
