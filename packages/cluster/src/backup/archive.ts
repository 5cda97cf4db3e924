/**
 * A backup file: a tar archive, encrypted with a passphrase in the age format (https://age-encryption.org/v1), so that
 * `age --decrypt FILE | tar -x` reads it without Flotilla.
 */
import { createReadStream, createWriteStream, mkdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { OperatingError, codeOf, messageOf } from '@flotilla/base';
import { Decrypter, Encrypter } from 'age-encryption';
import { extract, pack } from 'tar-stream';
import { writeDurably } from './durable-file.ts';

export interface Archive {
  readonly file: string;
  readonly passphrase: string;
}

/** @param members name in the archive → path of the file */
export async function writeArchive({ file, passphrase }: Archive, members: ReadonlyMap<string, string>): Promise<void> {
  const tar = pack();
  const fill = async (): Promise<void> => {
    for (const [name, path] of members) {
      await pipeline(createReadStream(path), tar.entry({ name, size: statSync(path).size, mode: 0o600 }));
    }
    tar.finalize();
  };
  const encrypter = new Encrypter();
  encrypter.setPassphrase(passphrase);
  const encrypted = await encrypter.encrypt(webStream(tar));
  fill().catch((error: unknown) => tar.destroy(new Error(messageOf(error), { cause: error })));
  await writeDurably(file, encrypted);
}

/**
 * Unpacks the members that `names` lists into `directory`, and skips all others.
 * @throws OperatingError `WRONG_PASSPHRASE`, `BACKUP_DAMAGED`
 */
export async function readArchive(
  { file, passphrase }: Archive,
  { directory, names }: { readonly directory: string; readonly names: readonly string[] },
): Promise<void> {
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
  const decrypter = new Decrypter();
  decrypter.addPassphrase(passphrase);
  try {
    const plain = await decrypter.decrypt(webStream(createReadStream(file)));
    await Promise.all([pipeline(plain, tar), unpack()]);
  } catch (error) {
    throw explained(file, error);
  }
}

function webStream(chunks: AsyncIterable<unknown>): ReadableStream<Uint8Array> {
  return Readable.toWeb(Readable.from(chunks)) as ReadableStream<Uint8Array>;
}

function explained(file: string, cause: unknown): OperatingError {
  if (messageOf(cause).includes('no identity matched')) {
    return new OperatingError('WRONG_PASSPHRASE', `the passphrase does not open ${file}`, { cause });
  }
  const problem = codeOf(cause) === undefined ? 'is damaged, or is not a backup of Flotilla' : "can't be unpacked";
  return new OperatingError('BACKUP_DAMAGED', `${file} ${problem}: ${messageOf(cause)}`, { cause });
}
