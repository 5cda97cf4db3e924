/** Detects the half line that a crash or a full disk has left at the end of a file to which several processes append. */
import { closeSync, fstatSync, openSync, readSync, writeSync } from 'node:fs';
import { tolerate } from '@flotilla/base';

const newline = 0x0a;

/**
 * Returns undefined if the file can't be read, because it is write-only or has just been rotated.
 * @param appender the file's descriptor for appending
 */
export function endsInTornLine(path: string, appender: number): boolean | undefined {
  const appended = fstatSync(appender);
  if (!appended.isFile() || appended.size === 0) return false;
  const reader = tolerate(['EACCES', 'ENOENT', 'EMFILE'], () => openSync(path, 'r'));
  if (reader === undefined) return undefined;
  try {
    if (fstatSync(reader).ino !== appended.ino) return undefined;
    const last = Buffer.alloc(1);
    let { size } = appended;
    while (size > 0 && readSync(reader, last, 0, 1, size - 1) === 1 && last[0] !== newline) {
      // The file grows in steps while another process writes a line. An empty write waits for that write to end.
      writeSync(appender, '');
      const sizeBefore = size;
      size = fstatSync(appender).size;
      if (size === sizeBefore) return true;
    }
    return false;
  } finally {
    closeSync(reader);
  }
}
