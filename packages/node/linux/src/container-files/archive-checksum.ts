/**
 * Computes a checksum of a pax archive in the sparse format 0.0 that is the same wherever the files' holes are. It
 * covers only the blocks that are not zero, and their offsets, so a hole of a terabyte costs nothing.
 */
import { createHash } from 'node:crypto';
import { blockBytes, isPaxHeader, readRecords, splitArchive } from './archive-parts.ts';

/** The byte ranges of a header without its size and checksum fields, which depend on the holes. */
const headerRanges = [
  [0, 124],
  [136, 148],
  [156, blockBytes],
] as const;
/** The pax records that replace header fields. `mtime` is left out, because file systems differ in its precision. */
const fieldKeys = new Set(['path', 'linkpath', 'uid', 'gid']);

export async function checksumArchive(archive: AsyncIterable<Buffer>): Promise<string> {
  const [layout, content] = [createHash('sha256'), createHash('sha256')];
  let records: ReturnType<typeof readRecords> = [];
  /** The ranges of the current file whose data is still to come, with the next one last. */
  let extents: { offset: number; readonly end: number }[] = [];
  /** The offset that follows the current file's last block that was not zero. */
  let hashedUntil = 0;

  const beginFile = (header: Buffer): void => {
    const numbers = (name: string) =>
      records.filter(({ key }) => key === name).map(({ value }) => Number(value.toString()));
    const [size = Number.parseInt(header.toString('latin1', 124, 136), 8)] = [
      ...numbers('GNU.sparse.size'),
      ...numbers('size'),
    ];
    layout.update(`${hashedUntil}\n${size}\n`);
    for (const [start, end] of headerRanges) layout.update(header.subarray(start, end));
    for (const { key, value } of records)
      if (fieldKeys.has(key)) layout.update(`${key} ${value.length} `).update(value);
    const lengths = numbers('GNU.sparse.numbytes');
    extents = numbers('GNU.sparse.offset')
      .map((offset, i) => ({ offset, end: offset + (lengths[i] ?? 0) }))
      .filter(({ offset, end }) => end > offset)
      .reverse();
    if (lengths.length === 0) extents = [{ offset: 0, end: size }];
    [records, hashedUntil] = [[], 0];
  };

  const addData = (bytes: Buffer): void => {
    let runStart = 0;
    for (
      let start = 0, extent = extents.at(-1);
      extent && start < bytes.length;
      start += blockBytes, extent = extents.at(-1)
    ) {
      if (isZeroBlock(bytes, start)) {
        if (runStart < start) content.update(bytes.subarray(runStart, start));
        runStart = start + blockBytes;
      } else {
        if (extent.offset !== hashedUntil) layout.update(`${hashedUntil}-${extent.offset} `);
        hashedUntil = extent.offset + blockBytes;
      }
      extent.offset += blockBytes;
      if (extent.offset >= extent.end) extents.pop();
    }
    content.update(bytes.subarray(runStart));
  };

  for await (const parts of splitArchive(archive)) {
    for (const { type, bytes } of parts) {
      if (type === 'data') addData(bytes);
      else if (type === 'records') records = readRecords(bytes);
      else if (!isPaxHeader(bytes) && !isZeroBlock(bytes, 0)) beginFile(bytes);
    }
  }
  return layout.update(content.digest()).digest('hex');
}

const zeroBlock = Buffer.alloc(blockBytes);

function isZeroBlock(bytes: Buffer, start: number): boolean {
  return bytes[start] === 0 && zeroBlock.compare(bytes, start, Math.min(start + blockBytes, bytes.length)) === 0;
}
