/**
 * Converts between tar archives and sequences of file entries, the form in which `compose cp` transfers a file or
 * directory tree between this machine and a container.
 */
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { OperatingError } from '@flotilla/base';
import { extract, pack } from 'tar-stream';

export interface Entry {
  /**
   * The entry's path relative to the root of the copy. It never contains `..`. The root itself has the empty path and
   * is the first entry.
   */
  readonly path: string;
  /** The type of the entry. `link` means a hard link. */
  readonly type: 'file' | 'directory' | 'symlink' | 'link';
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly mtime: Date;
  readonly size: number;
  /** For a symbolic link, its target. For a hard link, the `path` of the earlier entry that it links to. */
  readonly target?: string | undefined;
  /** Returns the contents of a file. The consumer must read them before it requests the next entry. */
  readonly read: () => AsyncIterable<Uint8Array>;
}

export const copyFailure = (message: string): OperatingError => new OperatingError('COMPOSE_COPY_FAILED', message);

/**
 * Packs entries into a tar archive whose root is named `rootName`. If `rootName` is empty, the archive has only the
 * root's contents.
 */
export function packEntries(entries: AsyncIterable<Entry> | Iterable<Entry>, rootName: string): Readable {
  const archive = pack();
  async function fill(): Promise<void> {
    for await (const { path, target, read, ...header } of entries) {
      if (path === '' && rootName === '') continue;
      const name = posix.join(rootName, path);
      const linkname = header.type === 'link' ? posix.join(rootName, target ?? '') : target;
      if (header.type !== 'file') {
        await new Promise<void>((resolve, reject) =>
          archive.entry({ ...header, name, size: 0, ...(linkname && { linkname }) }, (error) =>
            error ? reject(error) : resolve(),
          ),
        );
      } else await pipeline(read(), archive.entry({ ...header, name }) as unknown as NodeJS.WritableStream);
    }
    archive.finalize();
  }
  const bytes = Readable.from(archive as AsyncIterable<Buffer>);
  fill().catch((error: Error) => bytes.destroy(error));
  return bytes;
}

/**
 * Yields the entries of a tar archive that holds one file or directory. The archive is untrusted, because it comes from
 * a container.
 * @param warn is called for each device, socket or FIFO, which are skipped
 * @throws OperatingError `COMPOSE_COPY_FAILED` if an entry's path is outside that of the first entry
 */
export async function* unpackEntries(bytes: Readable, warn: (message: string) => void): AsyncGenerator<Entry> {
  const archive = extract();
  bytes.on('error', (error) => archive.destroy(error)).pipe(archive as unknown as NodeJS.WritableStream);
  let root: string | undefined;
  const below = (name: string): string => {
    const parts = name.split('/').filter((part) => part !== '' && part !== '.');
    const path = `/${parts.join('/')}`;
    root ??= path;
    const relative = posix.relative(root, path);
    if (parts.includes('..') || relative.split('/')[0] === '..')
      throw copyFailure(`the container sent a file from outside the copied path: ${name}`);
    return relative;
  };
  for await (const entry of archive) {
    const { name, type, mode, uid, gid, mtime, size, linkname } = entry.header;
    const path = below(name);
    if (type === 'file' || type === 'directory' || type === 'symlink' || type === 'link') {
      const target = type === 'link' ? below(linkname ?? '') : (linkname ?? undefined);
      yield { path, type, mode, uid, gid, mtime, size, target, read: () => entry as AsyncIterable<Uint8Array> };
    } else warn(`${name} is left out: it is a ${type}`);
    entry.resume();
  }
}
