/**
 * Implements the witness: a small, separately synced file next to the log. It records which member owns the directory,
 * the format of the whole directory, the latest term and vote, and a mark that says how far the log is known to be synced. A log that ends before the mark
 * has lost data.
 *
 * The file has two slots that are written alternately, so that a torn write leaves the previous slot intact. A slot is
 * 96 bytes, little endian: 8 bytes of magic, u32 format version, u32 stage, then one u64 each for sequence number,
 * cluster id, member id, term, vote, mark index, mark term and the number of the log's newest segment, then 4 zero
 * bytes and a u32 CRC-32.
 *
 * `stage` is `creating` until the initial log and state are durable. A directory in that stage holds no acknowledged
 * data, so it is recreated.
 */
import { join } from 'node:path';
import { allEnded, crc32, createLock } from '@flotilla/base';
import type { EntryId } from '@flotilla/raft';
import type { Files, OpenFile } from './files.ts';
import { type MemberIdentity, dataCorruptError, foreignDirectoryError, unknownFormat } from './startup-errors.ts';

const slotBytes = 96;
/**
 * Distance in bytes between the file's two slots, to which its state is written alternately. It puts the slots in
 * different disk blocks.
 */
const slotStride = 4096;
const magic = Buffer.from('FLOTWIT\n');
/** The newest format of a data directory. `migrations/` leads to it from the earlier ones. */
export const dataFormat = 2;

export interface WitnessState {
  readonly stage: 'creating' | 'complete';
  readonly term: number;
  readonly vote: bigint;
  /** The last entry that is known to be synced in the log. The log may be synced further. */
  readonly mark: EntryId;
  /** Number of the log's newest segment. */
  readonly segment: number;
}

export interface Witness {
  /** The last state that was made durable. */
  readonly state: WitnessState;
  /** The format of the data directory. Only a finished migration raises it. */
  readonly format: number;
  /** Durably writes a new state. */
  write(state: WitnessState): Promise<void>;
  /** Durably records that the directory has the newest format. */
  raiseFormat(): Promise<void>;
  close(): Promise<void>;
}

export interface DirectoryOwner extends MemberIdentity {
  readonly format: number;
}

export const witnessName = 'witness';

export function witnessPath(directory: string): string {
  return join(directory, witnessName);
}

/** Creates the witness file in an empty data directory. */
export async function createWitness(files: Files, directory: string, identity: MemberIdentity): Promise<Witness> {
  const file = await files.open(witnessPath(directory), 'create');
  const state: WitnessState = { stage: 'creating', term: 0, vote: 0n, mark: { index: 0, term: 0 }, segment: 0 };
  const witness = openedWitness(file, identity, { state, sequence: 0, format: dataFormat });
  await allEnded([witness.write(state), files.syncDirectory(directory)]);
  return witness;
}

/**
 * Opens the witness file of a data directory. Returns undefined if there is none.
 * @throws OperatingError if the file is corrupt, belongs to another member, or has an unknown format version.
 */
export async function openWitness(
  files: Files,
  directory: string,
  identity: MemberIdentity,
): Promise<Witness | undefined> {
  const path = witnessPath(directory);
  const newest = await readNewest(files, path);
  if (!newest) return undefined;
  const found = newest.identity;
  if (found.clusterId !== identity.clusterId || found.memberId !== identity.memberId) {
    throw foreignDirectoryError(path, found, identity);
  }
  const file = await files.open(path, 'existing');
  // Sync the file first. A killed process may have left an unsynced write, and the member must not act on a term or
  // vote that is not durable.
  await file.write([]);
  return openedWitness(file, identity, newest);
}

/**
 * Returns the identity of the member recorded in the witness file, or undefined if the directory is not fully
 * initialized.
 * @throws OperatingError if the witness file is corrupt or has an unknown format version.
 */
export async function witnessOwner(files: Files, directory: string): Promise<DirectoryOwner | undefined> {
  const newest = await readNewest(files, witnessPath(directory));
  return newest?.state.stage === 'complete' ? { ...newest.identity, format: newest.format } : undefined;
}

interface Slot {
  readonly state: WitnessState;
  readonly sequence: number;
  readonly format: number;
}

interface ReadSlot extends Slot {
  readonly identity: MemberIdentity;
}

async function readNewest(files: Files, path: string): Promise<ReadSlot | undefined> {
  const content = await files.read(path);
  if (!content) return undefined;
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength);
  const slots = [0, slotStride].map((offset) => readSlot(bytes, offset, path)).filter((slot) => slot !== undefined);
  const newest = slots.sort((a, b) => b.sequence - a.sequence)[0];
  if (!newest) throw dataCorruptError(path, 0, 'both of its slots are damaged');
  return newest;
}

function openedWitness(file: OpenFile, identity: MemberIdentity, start: Slot): Witness {
  let { state, sequence, format } = start;
  const put = async (next: Omit<Slot, 'sequence'>): Promise<void> => {
    // `sequence` selects which of the file's two slots is written. It advances only after a successful write, so
    // every retry goes to the same slot and the other slot keeps the last durable state.
    const following = sequence + 1;
    const bytes = encodeSlot(identity, { ...next, sequence: following });
    await file.write([{ position: (following % 2) * slotStride, bytes }]);
    sequence = following;
    ({ state, format } = next);
  };
  // A migration can end while the log is writing its mark.
  const lock = createLock();
  return {
    get state() {
      return state;
    },
    get format() {
      return format;
    },
    write: (next) => lock(() => put({ state: next, format })),
    raiseFormat: () =>
      lock(async () => {
        // Both slots get the format, so that damage to one does not bring the earlier format back.
        await put({ state, format: dataFormat });
        await put({ state, format });
      }),
    close: () => file.close(),
  };
}

function encodeSlot(identity: MemberIdentity, { state, sequence, format }: Slot): Buffer {
  const bytes = Buffer.alloc(slotBytes);
  magic.copy(bytes);
  bytes.writeUInt32LE(format, 8);
  bytes.writeUInt32LE(state.stage === 'complete' ? 1 : 0, 12);
  const numbers = [
    BigInt(sequence),
    identity.clusterId,
    identity.memberId,
    BigInt(state.term),
    state.vote,
    BigInt(state.mark.index),
    BigInt(state.mark.term),
    BigInt(state.segment),
  ];
  for (const [i, number] of numbers.entries()) bytes.writeBigUInt64LE(number, 16 + 8 * i);
  bytes.writeUInt32LE(crc32(bytes.subarray(0, slotBytes - 4)), slotBytes - 4);
  return bytes;
}

function readSlot(file: Buffer, offset: number, path: string): ReadSlot | undefined {
  const bytes = file.subarray(offset, offset + slotBytes);
  if (bytes.length < slotBytes || !bytes.subarray(0, 8).equals(magic)) return undefined;
  if (bytes.readUInt32LE(slotBytes - 4) !== crc32(bytes.subarray(0, slotBytes - 4))) return undefined;
  const format = bytes.readUInt32LE(8);
  if (format < 1 || format > dataFormat) throw unknownFormat(path, format);
  const number = (i: number): bigint => bytes.readBigUInt64LE(16 + 8 * i);
  return {
    identity: { clusterId: number(1), memberId: number(2) },
    sequence: Number(number(0)),
    format,
    state: {
      stage: bytes.readUInt32LE(12) === 1 ? 'complete' : 'creating',
      term: Number(number(3)),
      vote: number(4),
      mark: { index: Number(number(5)), term: Number(number(6)) },
      segment: Number(number(7)),
    },
  };
}
