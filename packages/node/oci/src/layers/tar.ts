/**
 * Reads the entries of a tar archive as Go's `archive/tar` does, and writes them again for GNU tar with each full path
 * in a PAX record. Strings hold one byte per character (latin1), because file names and extended attributes need not be
 * UTF-8, although `tar-stream` assumes that they are.
 */
import { unusableImageError } from '../format/manifest.ts';

export const blockBytes = 512;

export const tarTypes = { file: '0', hardLink: '1', symlink: '2', character: '3', block: '4', directory: '5' } as const;

export interface TarHeader {
  readonly type: string;
  readonly path: string;
  /** The target of a link. */
  readonly link: string;
  /** The size of the entry's content, in bytes. */
  readonly size: number;
  /** The raw 512-byte header block, which holds the mode, the owner and the other metadata. */
  readonly block: Buffer;
  /** The entry's PAX records, which override the fields of `block`. */
  readonly records: ReadonlyMap<string, string>;
}

export interface TarEntry extends TarHeader {
  /** The entry's content. It must be read to its end before the next entry is requested. */
  readonly content: AsyncIterable<Buffer>;
}

/** The offset and length of each field in a tar header block. */
const fields = {
  name: [0, 100],
  mode: [100, 8],
  uid: [108, 8],
  gid: [116, 8],
  size: [124, 12],
  mtime: [136, 12],
  checksum: [148, 8],
  type: [156, 1],
  link: [157, 100],
  magic: [257, 8],
  prefix: [345, 155],
} as const;

type Field = keyof typeof fields;

const ustarMagic = 'ustar\x0000';
/** The maximum total size of one entry's extended headers. Go applies the same limit to each header separately. */
const metadataMaxBytes = 1 << 20;
/** Maps the types of GNU's long-name headers to the equivalent PAX record keys. */
const longNames: Readonly<Record<string, string>> = { L: 'path', K: 'linkpath' };

/**
 * Yields the entries of a tar archive. Stops at the end marker, or if the input ends between two entries.
 * @throws OperatingError `IMAGE_PULL_FAILED` if the archive is malformed
 */
export async function* readTar(chunks: AsyncIterator<Buffer>): AsyncGenerator<TarEntry> {
  const input = byteReader(chunks);
  let records = new Map<string, string>();
  let metadataBytes = 0;
  for (;;) {
    const block = await input.upTo(blockBytes);
    if (block.every((byte) => byte === 0)) return;
    if (block.length < blockBytes || numberOf(block, 'checksum') !== checksumOf(block))
      throw unusableImageError('a layer is not a tar archive');
    const type = readTextField(block, 'type');
    if ('xgLK'.includes(type) && type !== '') {
      const size = numberOf(block, 'size');
      metadataBytes += size;
      if (metadataBytes > metadataMaxBytes) throw unusableImageError('a layer has a tar header of more than 1 MiB');
      const text = (await input.upTo(size + paddingOf(size))).toString('latin1', 0, size);
      if (type === 'x') for (const [key, value] of parseRecords(text)) records.set(key, value);
      else if (type !== 'g') records.set(longNames[type] ?? '', untilNul(text));
      continue;
    }
    const header = headerOf(block, records);
    yield { ...header, content: input.exactly(header.size) };
    await input.upTo(paddingOf(header.size));
    records = new Map();
    metadataBytes = 0;
  }
}

function headerOf(block: Buffer, records: ReadonlyMap<string, string>): TarHeader {
  const prefix = block.toString('latin1', 257, 263) === 'ustar\0' ? readTextField(block, 'prefix') : '';
  const path = records.get('GNU.sparse.name') ?? records.get('path') ?? `${prefix}/${readTextField(block, 'name')}`;
  const link = records.get('linkpath') ?? readTextField(block, 'link');
  const type = readTextField(block, 'type') || (path.endsWith('/') ? tarTypes.directory : tarTypes.file);
  if (!/^[0-7]$/.test(type)) throw unusableImageError(`a layer has an entry of the unknown type "${type}"`);
  // Only regular files have content, so the size field of any other type is ignored.
  const size = /[1-6]/.test(type) ? 0 : Number(records.get('size') ?? numberOf(block, 'size'));
  if (!Number.isSafeInteger(size) || size < 0 || `${path}${link}`.includes('\0'))
    throw unusableImageError('a layer has an invalid tar header');
  return { type, path, link, size, block, records };
}

/** Parses the records of a PAX header, each of which has the form `LENGTH KEY=VALUE\n`. */
function* parseRecords(text: string): Generator<[string, string]> {
  for (let at = 0; at < text.length;) {
    const length = Number.parseInt(text.slice(at, at + 20), 10);
    const [, key, value = ''] = /^\d+ ([^=]+)=(.*)\n$/s.exec(text.slice(at, at + length)) ?? [];
    if (key === undefined) throw unusableImageError('a layer has an invalid PAX header');
    if (value !== '' || key.startsWith('SCHILY.xattr.')) yield [key, value];
    at += length;
  }
}

/** Owner, mode and mtime of a file. */
export interface FileMetadata {
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /** The modification time, in seconds since the epoch. */
  readonly mtime: number;
}

export function readFileMetadata({ block, records }: TarHeader): FileMetadata {
  const read = (field: Field): number => Number(records.get(field) ?? numberOf(block, field));
  return { mode: numberOf(block, 'mode') & 0o7777, uid: read('uid'), gid: read('gid'), mtime: read('mtime') };
}

/** Maps an entry's uid and gid to different ones. */
export type MapOwner = (owner: Pick<FileMetadata, 'uid' | 'gid'>) => Pick<FileMetadata, 'uid' | 'gid'>;

export function withOwner(header: TarHeader, mapOwner: MapOwner): TarHeader {
  const { uid, gid } = mapOwner(readFileMetadata(header));
  return { ...header, records: new Map([...header.records, ['uid', String(uid)], ['gid', String(gid)]]) };
}

/** Creates the header of an entry without content. */
export function newHeader(type: string, path: string, { mode, ...others }: FileMetadata): TarHeader {
  const block = Buffer.alloc(blockBytes);
  block.write(ustarMagic, fields.magic[0], 'latin1');
  setNumber(block, 'mode', mode);
  const records = new Map(Object.entries(others).map(([key, value]) => [key, String(value)]));
  return { type, path, link: '', size: 0, block, records };
}

const keptRecords = /^(?:uid|gid|mtime|SCHILY\.xattr\..*|GNU\.sparse\.(?!name$).*)$/s;

/** Encodes a header as a PAX extended header, followed by the entry's own header block. */
export function formatHeader({ type, path, link, size, block, records }: TarHeader): Buffer {
  const kept = [...records].filter(([key]) => keptRecords.test(key));
  const own = { path, ...(link !== '' && { linkpath: link }), size: String(size) };
  const text = Buffer.from([...kept, ...Object.entries(own)].map(formatRecord).join(''), 'latin1');
  const pax = Buffer.alloc(blockBytes);
  pax.write(ustarMagic, fields.magic[0], 'latin1');
  setNumber(pax, 'size', text.length);
  return Buffer.concat([sealed(pax, 'x'), text, blockPadding(text.length), sealed(Buffer.from(block), type)]);
}

function formatRecord([key, value]: readonly [string, string]): string {
  const rest = ` ${key}=${value}\n`;
  // The length of a PAX record includes the digits of the length itself.
  return `${rest.length + String(rest.length + String(rest.length).length).length}${rest}`;
}

function sealed(block: Buffer, type: string): Buffer {
  block.write(type, fields.type[0], 'latin1');
  setNumber(block, 'checksum', checksumOf(block));
  return block;
}

/** Returns the zero bytes that pad content of the given size to a whole number of tar blocks. */
export function blockPadding(size: number): Buffer {
  return Buffer.alloc(paddingOf(size));
}

function paddingOf(size: number): number {
  return (blockBytes - (size % blockBytes)) % blockBytes;
}

function checksumOf(block: Buffer): number {
  const [start, length] = fields.checksum;
  let sum = 0;
  for (let at = 0; at < blockBytes; at += 1) sum += at >= start && at < start + length ? 0x20 : (block[at] ?? 0);
  return sum;
}

function readTextField(block: Buffer, field: Field): string {
  const [start, length] = fields[field];
  return untilNul(block.toString('latin1', start, start + length));
}

function untilNul(text: string): string {
  return text.split('\0', 1)[0] ?? '';
}

/** Reads a numeric header field, which is octal text, or big-endian binary if its first bit is set. */
function numberOf(block: Buffer, field: Field): number {
  const [start, length] = fields[field];
  if ((block[start] ?? 0) < 0x80) return Number.parseInt(readTextField(block, field).trim() || '0', 8);
  return block.readUIntBE(start + length - 6, 6);
}

function setNumber(block: Buffer, field: Field, value: number): void {
  const [start, length] = fields[field];
  block.write(`${value.toString(8).padStart(length - 1, '0')}\0`, start, 'latin1');
}

function byteReader(chunks: AsyncIterator<Buffer>) {
  let rest: Buffer = Buffer.alloc(0);
  /** Returns up to `maxBytes` of the input, or undefined at the end of the input. */
  const take = async (maxBytes: number): Promise<Buffer | undefined> => {
    while (rest.length === 0) {
      const next = await chunks.next();
      if (next.done === true) return undefined;
      rest = next.value;
    }
    const part = rest.subarray(0, maxBytes);
    rest = rest.subarray(part.length);
    return part;
  };
  return {
    async upTo(length: number): Promise<Buffer> {
      const parts: Buffer[] = [];
      for (let missing = length; missing > 0;) {
        const part = await take(missing);
        if (!part) break;
        parts.push(part);
        missing -= part.length;
      }
      return Buffer.concat(parts);
    },
    async *exactly(length: number): AsyncGenerator<Buffer> {
      for (let missing = length; missing > 0;) {
        const part = await take(missing);
        if (!part) throw unusableImageError('a layer ends in the middle of a file');
        yield part;
        missing -= part.length;
      }
    },
  };
}
