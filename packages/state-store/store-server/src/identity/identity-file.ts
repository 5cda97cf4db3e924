/**
 * Keeps a member's identity in its data directory. It is written to `identity` and then to `identity.copy`, so that
 * neither a torn write nor later damage to one file makes the member forget anything. Each file holds a CRC-32 in
 * hexadecimal, a space, and one line of JSON. The witness file's format version covers these files too.
 */
import { join } from 'node:path';
import { allEnded, crc32 } from '@flotilla/base';
import { identityNames } from '../log/data-directory.ts';
import type { FileWrite, Files } from '../log/files.ts';
import { dataCorruptError, dataMissingError } from '../log/startup-errors.ts';
import { type Identity, isIdentity } from './identity.ts';

export interface Place {
  readonly files: Files;
  readonly directory: string;
}

export interface IdentityFile {
  /** The last identity that was made durable. */
  readonly identity: Identity;
  /** Calls must not overlap. It is safe to repeat a call after a "disk full" error. */
  write(identity: Identity): Promise<void>;
}

/** Writes the identity of a data directory that is being created. */
export async function createIdentityFile(place: Place, identity: Identity): Promise<IdentityFile> {
  await allEnded(identityNames.map((name) => write(place, { name, mode: 'create', writes: encode(identity) })));
  await place.files.syncDirectory(place.directory);
  return opened(place, identity);
}

/**
 * Opens the identity of a locked data directory, and repairs a file that is damaged or behind.
 * @throws OperatingError if neither file is intact.
 */
export async function openIdentityFile(place: Place): Promise<IdentityFile> {
  const { files, directory } = place;
  const { identity, intact } = await read(place);
  // A killed process may have left an unsynced write, and the member must show its peers only what is durable.
  await allEnded(intact.map((name) => write(place, { name, mode: 'existing', writes: [] })));
  for (const name of identityNames.filter((one) => !intact.includes(one))) {
    const mode = (await files.list(directory)).includes(name) ? 'existing' : 'create';
    await write(place, { name, mode, writes: encode(identity) });
    await files.syncDirectory(directory);
  }
  return opened(place, identity);
}

/** Reads the identity without changing anything. @throws OperatingError if neither file is intact. */
export async function readIdentity(place: Place): Promise<Identity> {
  return (await read(place)).identity;
}

function opened(place: Place, first: Identity): IdentityFile {
  let identity = first;
  let unwritten: readonly string[] = identityNames;
  return {
    get identity() {
      return identity;
    },
    async write(next) {
      // A repeated call resumes at the file that failed, because the other file is then the only intact one.
      for (const name of unwritten) {
        await write(place, { name, mode: 'existing', writes: encode(next) });
        unwritten = unwritten.slice(1);
      }
      unwritten = identityNames;
      identity = next;
    },
  };
}

/** Returns the newest identity, and the names of the files that hold it. */
async function read({ files, directory }: Place): Promise<{ identity: Identity; intact: readonly string[] }> {
  const contents = await allEnded(identityNames.map((name) => files.read(join(directory, name))));
  const path = join(directory, identityNames[0]);
  if (contents.every((content) => !content)) throw dataMissingError(path, `${directory} holds a log and a state`);
  const texts = contents.map(checkedJson);
  const newest = texts.find((text) => text !== undefined);
  const identity: unknown = JSON.parse(newest ?? 'null');
  if (!isIdentity(identity)) throw dataCorruptError(path, 0, 'both this file and its copy are damaged');
  return { identity, intact: identityNames.filter((_, i) => texts[i] === newest) };
}

function checkedJson(content: Uint8Array | undefined): string | undefined {
  const [, sum, json = ''] = /^([0-9a-f]+) ([^\n]*)\n/.exec(Buffer.from(content ?? []).toString()) ?? [];
  return sum === checksum(json) ? json : undefined;
}

function checksum(json: string): string {
  return crc32(Buffer.from(json)).toString(16).padStart(8, '0');
}

function encode(identity: Identity): readonly FileWrite[] {
  const json = JSON.stringify(identity);
  return [{ position: 0, bytes: Buffer.from(`${checksum(json)} ${json}\n`) }];
}

async function write(
  { files, directory }: Place,
  { name, mode, writes }: { name: string; mode: 'create' | 'existing'; writes: readonly FileWrite[] },
): Promise<void> {
  const file = await files.open(join(directory, name), mode);
  try {
    await file.write(writes);
  } finally {
    await file.close();
  }
}
