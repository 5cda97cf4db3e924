/**
 * Reads and writes backup files. A backup file is a tar archive, encrypted with a passphrase in the age format
 * (https://age-encryption.org/v1), so `age --decrypt FILE | tar -x` can extract it without Flotilla.
 */
import { createReadStream, createWriteStream, mkdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { OperatingError, errorCodeOf, errorMessageOf, writeFileDurably } from '@flotilla/base';
import { Decrypter, Encrypter } from 'age-encryption';
import { extract, pack } from 'tar-stream';

export interface Archive {
  readonly file: string;
  readonly passphrase: string;
}

/** The files of an archive, as a map from the name in the archive to the path on disk. */
export type Members = ReadonlyMap<string, string>;

/**
 * Specifies what to extract from an archive: the files listed in `names` are written to `directory`, and all other
 * files are skipped.
 */
export interface Unpacking {
  readonly directory: string;
  readonly names: readonly string[];
}

/** Returns an unencrypted tar stream of the given files. The stream throws if a file cannot be read. */
export function packMembers(members: Members): AsyncIterable<Uint8Array> {
  const tar = pack();
  const fill = async (): Promise<void> => {
    for (const [name, path] of members) {
      await pipeline(createReadStream(path), tar.entry({ name, size: statSync(path).size, mode: 0o600 }));
    }
    tar.finalize();
  };
  fill().catch((error: unknown) => tar.destroy(new Error(errorMessageOf(error), { cause: error })));
  return tar as AsyncIterable<Uint8Array>;
}

export async function unpackMembers(plain: AsyncIterable<Uint8Array>, { directory, names }: Unpacking): Promise<void> {
  const tar = extract();
  const unpack = async (): Promise<void> => {
    for await (const entry of tar) {
      const path = join(directory, entry.header.name);
      if (!names.includes(entry.header.name)) {
        entry.resume();
        continue;
      }
      mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      await pipeline(entry, createWriteStream(path, { mode: 0o600 }));
    }
  };
  await Promise.all([pipeline(plain, tar), unpack()]);
}

export async function writeArchive({ file, passphrase }: Archive, members: Members): Promise<void> {
  const encrypter = new Encrypter();
  encrypter.setPassphrase(passphrase);
  await writeFileDurably(file, await encrypter.encrypt(webStream(packMembers(members))), { temporary: `${file}.part` });
}

/**
 * Decrypts a backup file and extracts the requested files.
 * @throws OperatingError `WRONG_PASSPHRASE` if the passphrase is wrong, or `BACKUP_DAMAGED` if the file cannot be
 *   extracted
 */
export async function readArchive({ file, passphrase }: Archive, unpacking: Unpacking): Promise<void> {
  const decrypter = new Decrypter();
  decrypter.addPassphrase(passphrase);
  try {
    await unpackMembers(await decrypter.decrypt(webStream(createReadStream(file))), unpacking);
  } catch (error) {
    throw explained(file, error);
  }
}

function webStream(chunks: AsyncIterable<unknown>): ReadableStream<Uint8Array> {
  return Readable.toWeb(Readable.from(chunks)) as ReadableStream<Uint8Array>;
}

function explained(file: string, cause: unknown): OperatingError {
  // oxlint-disable-next-line mechanisms/no-error-text -- the errors of the age library have no codes
  if (errorMessageOf(cause).includes('no identity matched')) {
    return new OperatingError('WRONG_PASSPHRASE', `the passphrase does not open ${file}`, { cause });
  }
  const problem = errorCodeOf(cause) === undefined ? 'is damaged, or is not a backup of Flotilla' : "can't be unpacked";
  return new OperatingError('BACKUP_DAMAGED', `${file} ${problem}: ${errorMessageOf(cause)}`, { cause });
}
