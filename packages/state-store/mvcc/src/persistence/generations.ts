/**
 * Records which generation (numbered database directory) of the state is current. A generation is written completely
 * before a single synced record makes it current. So after a crash either the old or the new generation is current, and
 * any other is a leftover.
 *
 * A crash during the very first start leaves a database without a record. This module rejects such a database, and the
 * caller removes it if it knows that the first start never finished.
 */
import { crc32 } from 'node:zlib';
import { OperatingError } from '@flotilla/base';
import { stateDamaged } from './format/rows.ts';
import type { StateDirectory } from './state-directory.ts';

const recordPattern = /^flotilla-state 1\ngeneration (\d+) ready\nchecksum ([0-9a-f]{8})\n$/;

export function generationName(number: number): string {
  return `generation-${String(number).padStart(6, '0')}`;
}

/**
 * Returns the number of the current generation (a numbered database directory), and removes all other generations.
 * Returns undefined on the first start.
 * @throws OperatingError `STATE_DAMAGED` if the file `current` is unreadable, or is missing although generations exist;
 *   `STATE_FORMAT` if a newer version wrote that file
 */
export async function findGeneration(directory: StateDirectory): Promise<number | undefined> {
  const record = await directory.readCurrent();
  const names = await directory.generations();
  if (!record) {
    if (names.length === 0) return undefined;
    throw stateDamaged(`${directory.path}/current is missing next to ${names.join(', ')}`);
  }
  const current = decodeRecord(directory, Buffer.from(record).toString('latin1'));
  const kept = generationName(current);
  if (!names.includes(kept)) throw stateDamaged(`${directory.path}/${kept} is missing`);
  for (const name of names) if (name !== kept) await directory.removeGeneration(name);
  return current;
}

export async function recordGeneration(directory: StateDirectory, number: number): Promise<void> {
  const text = `flotilla-state 1\ngeneration ${number} ready\n`;
  await directory.writeCurrent(Buffer.from(`${text}checksum ${checksumOf(text)}\n`));
}

function decodeRecord(directory: StateDirectory, record: string): number {
  if (/^flotilla-state (?!1\n)\d+\n/.test(record)) {
    const reason = `${directory.path}/current has an unsupported format`;
    throw new OperatingError('STATE_FORMAT', `${reason}: start the version that wrote it`);
  }
  const match = recordPattern.exec(record);
  const [, number, checksum] = match ?? [];
  if (checksum === undefined || checksum !== checksumOf(record.slice(0, record.indexOf('checksum ')))) {
    throw stateDamaged(`${directory.path}/current cannot be read`);
  }
  return Number(number);
}

function checksumOf(text: string): string {
  return crc32(text).toString(16).padStart(8, '0');
}
