/** A file or a tree on its way between this machine and a container: a sequence of entries, from and to tar archives. */
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { OperatingError } from '@flotilla/base';
import { extract, pack } from 'tar-stream';

export interface Entry {
  /** Below the root of the copy, without `..`. The root itself has the empty path, and comes first. */
  readonly path: string;
  /** `link` is a hard link. */
  readonly type: 'file' | 'directory' | 'symlink' | 'link';
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly mtime: Date;
  readonly size: number;
  /** The target of a symbolic link, or the `path` of the entry that a hard link repeats. */
  readonly target?: string | undefined;
  /** Returns the bytes of a file. The consumer reads them before it asks for the next entry. */
  readonly read: () => AsyncIterable<Uint8Array>;
}

export const copyFailure = (message: string): OperatingError => new OperatingError('COMPOSE_COPY_FAILED', message);

/** Returns a tar archive in which the root has this name. With the empty name, the archive has only what is below the root. */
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
 * Reads the tar archive of one file or directory. It comes from a container, which may be hostile.
 * @param warn gets a line for each device, socket or FIFO, which are left out
 * @throws OperatingError `COMPOSE_COPY_FAILED` for an entry that is not below the first one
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
