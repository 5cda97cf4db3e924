import { createWriteStream } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { syncDirectory } from '@flotilla/base';

/** Streams into a file with mode 0600. Even after a power loss the file is either complete or absent. */
export async function writeDurably(file: string, content: AsyncIterable<Uint8Array>): Promise<void> {
  const partial = `${file}.part`;
  try {
    await rm(partial, { force: true });
    await pipeline(content, createWriteStream(partial, { flags: 'wx', mode: 0o600, flush: true }));
    await rename(partial, file);
  } finally {
    await rm(partial, { force: true });
  }
  await syncDirectory(dirname(file));
}
