/** Tests that a state database of another format or member is refused. */
import { crc32 } from 'node:zlib';
import t from 'tap';
import { openState } from '@flotilla/mvcc';
import { applyAndFlush, createMachine, identity, optionsFor, sampleEntries } from '../support/persistence-harness.ts';

const formatKey = Buffer.from('F');

/** Returns a copy of the format row with a different version number and a valid checksum. */
function formatRow(value: Uint8Array, version: number) {
  const changed = Buffer.from(value);
  changed[0] = version;
  const content = changed.subarray(0, -4);
  changed.writeUInt32BE(crc32(content, crc32(formatKey)), content.length);
  return { key: formatKey, value: changed };
}

t.test('openState refuses a database of another format or member', async (t) => {
  const machine = createMachine();
  const opened = await machine.open();
  await applyAndFlush(opened, sampleEntries(100, 1));
  await opened.state.close();
  const stored = machine.batches();
  const versions = (): (number | undefined)[] =>
    stored.flatMap(({ changes }) => changes.filter(({ key }) => formatKey.equals(key)).map(({ value }) => value?.[0]));
  t.strictSame(versions(), [2], 'a new state is of format 2');
  const [first] = stored;
  const original = first?.changes.find(({ key }) => formatKey.equals(key))?.value ?? new Uint8Array(0);

  const { databases, directory } = machine;
  const stranger = { openDatabase: databases.open, openDirectory: () => directory };
  await t.rejects(openState(optionsFor('/state', { ...stranger, memberId: identity.memberId + 1n })), {
    code: 'STATE_FOREIGN',
  });

  for (const unknown of [0, 1, 3, 255]) {
    stored.push({ changes: [formatRow(original, unknown)], sync: true });
    await t.rejects(machine.open(), { code: 'STATE_FORMAT', message: /start the version that wrote it/ });
    stored.pop();
  }
});
