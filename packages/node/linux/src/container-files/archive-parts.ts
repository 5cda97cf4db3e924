/** Splits the stream of a POSIX (pax) tar archive into headers, pax records and file data. */
export const blockBytes = 512;

/** A whole header, all pax records of one file, or a piece of a file's data. Each consists of whole blocks. */
interface ArchivePart {
  readonly type: 'header' | 'records' | 'data';
  readonly bytes: Buffer;
}

/** Yields the parts that each chunk completes. Together, the parts have all bytes of the archive. */
export async function* splitArchive(archive: AsyncIterable<Buffer>): AsyncGenerator<readonly ArchivePart[]> {
  let type: ArchivePart['type'] = 'header';
  let leftBytes = blockBytes;
  /** The size of the next file, from its pax record, if it is too large for the regular tar header. */
  let largeSize: number | undefined;
  const advance = (ended: Buffer): void => {
    if (type === 'records')
      largeSize =
        Number(
          readRecords(ended)
            .find(({ key }) => key === 'size')
            ?.value.toString(),
        ) || undefined;
    const size = type === 'header' ? (largeSize ?? Number.parseInt(ended.toString('latin1', 124, 136), 8)) : 0;
    if (type === 'header') largeSize = undefined;
    leftBytes = Math.ceil((size || 1) / blockBytes) * blockBytes;
    if (size > 0) type = isPaxHeader(ended) ? 'records' : 'data';
    else type = 'header';
  };
  const neededBytes = (): number => (type === 'data' ? blockBytes : leftBytes);

  let [pending, pendingBytes]: [Buffer[], number] = [[], 0];
  for await (const chunk of archive) {
    pending.push(chunk);
    pendingBytes += chunk.length;
    if (pendingBytes < neededBytes()) continue;
    const parts: ArchivePart[] = [];
    let rest = Buffer.concat(pending);
    while (rest.length >= neededBytes()) {
      const bytes = rest.subarray(0, Math.min(leftBytes, rest.length - (rest.length % blockBytes)));
      parts.push({ type, bytes });
      rest = rest.subarray(bytes.length);
      leftBytes -= bytes.length;
      if (leftBytes === 0) advance(bytes);
    }
    [pending, pendingBytes] = [[rest], rest.length];
    yield parts;
  }
  if (pendingBytes > 0) yield [{ type: 'data', bytes: Buffer.concat(pending) }];
}

/** Returns true if pax records follow the header, instead of a file's data. */
export function isPaxHeader(header: Buffer): boolean {
  return header.toString('latin1', 156, 157) === 'x';
}

/** Parses pax records, each of which is `LENGTH KEY=VALUE\n`. The values share their memory with `bytes`. */
export function readRecords(bytes: Buffer): readonly { readonly key: string; readonly value: Buffer }[] {
  const records = [];
  for (let start = 0; ;) {
    const length = Number.parseInt(bytes.toString('latin1', start, start + 20));
    if (!(length > 0)) return records;
    const record = bytes.subarray(start, start + length - 1);
    const key = record.toString('latin1', record.indexOf(' ') + 1, record.indexOf('='));
    records.push({ key, value: record.subarray(record.indexOf('=') + 1) });
    start += length;
  }
}

/** Yields the chosen members of an archive without its end marker, so that another archive can follow them. */
export async function* selectMembers(
  archive: AsyncIterable<Buffer>,
  selects: (member: { readonly path: Buffer; readonly isFile: boolean }) => boolean,
): AsyncGenerator<Buffer, void> {
  let [headers, isSelected]: [Buffer[], boolean] = [[], false];
  for await (const parts of splitArchive(archive)) {
    const selected = parts.flatMap(({ type, bytes }) => {
      if (type === 'data') return isSelected ? bytes : [];
      headers.push(bytes);
      if (type === 'records' || isPaxHeader(bytes)) return [];
      const own = headers;
      headers = [];
      const name = bytes.subarray(0, Math.min(100, bytes.indexOf(0)));
      const records = own.length > 1 && own[1] ? readRecords(own[1]) : [];
      const path = records.find(({ key }) => key === 'path')?.value ?? name;
      isSelected = path.length > 0 && selects({ path, isFile: bytes.toString('latin1', 156, 157) === '0' });
      return isSelected ? own : [];
    });
    if (selected.length > 0) yield Buffer.concat(selected);
  }
}
