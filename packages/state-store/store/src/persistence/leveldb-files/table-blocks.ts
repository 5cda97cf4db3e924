/**
 * The blocks of a table. Each is followed by how it is compressed (1 byte) and the masked CRC-32C of both (4); the footer tells where
 * two of them are, which tell where all others are:
 *
 *     [data]… [filter] [metaindex: where filters are] [index: where data is] footer (48 bytes, the last 8 are always the same)
 *
 * The footer alone has no checksum: where it leads to a wrong place, what is there does not match its checksum.
 */
import { FieldReader } from './field-reader.ts';
import { type LevelFile, damagedAt } from './level-file.ts';

const trailerBytes = 5;
const footerBytes = 48;
const magic = Buffer.from('57fb808b247547db', 'hex');

const plain = 0;
const snappy = 1;

/** The place of a block, without its trailer. */
interface Block {
  readonly offset: number;
  readonly length: number;
}

/**
 * Yields the size of each block that matches its checksum.
 * @throws OperatingError `STATE_DAMAGED` at the first block that does not.
 */
export function* checkBlocks(table: LevelFile): Generator<number, void> {
  const { metaindex, index } = readFooter(table);
  for (const directory of [index, metaindex]) {
    checkBlock(table, directory);
    yield directory.length;
    for (const block of blocksIn(table, directory)) {
      checkBlock(table, block);
      yield block.length;
    }
  }
}

function readFooter(table: LevelFile): { readonly metaindex: Block; readonly index: Block } {
  const offset = table.bytes.length - footerBytes;
  if (offset < 0) throw damagedAt(table, 0, 'table file too short');
  const footer = table.bytes.subarray(offset);
  const magicStart = footerBytes - magic.length;
  if (!magic.equals(footer.subarray(magicStart)))
    throw damagedAt(table, offset, 'bad magic number in the table footer');
  const reader = new FieldReader(footer.subarray(0, magicStart));
  const blocks = { metaindex: readBlock(reader), index: readBlock(reader) };
  if (reader.isOdd) throw damagedAt(table, offset, 'malformed table footer');
  return blocks;
}

function readBlock(reader: FieldReader): Block {
  return { offset: reader.number(), length: reader.number() };
}

function checkBlock(table: LevelFile, { offset, length }: Block): void {
  const { bytes, codecs } = table;
  const end = offset + length;
  if (end + trailerBytes > bytes.length - footerBytes) {
    throw damagedAt(table, offset, `block of ${length} bytes is out of bounds`);
  }
  if (!codecs.matches(bytes.subarray(offset, end + 1), bytes.readUInt32LE(end + 1))) {
    throw damagedAt(table, offset, `checksum mismatch in a block of ${length} bytes`);
  }
}

/** Returns the blocks that an index or metaindex block points to. That block must have been checked. */
function blocksIn(table: LevelFile, directory: Block): readonly Block[] {
  const reader = new FieldReader(entriesOf(contentOf(table, directory)));
  const blocks: Block[] = [];
  while (!reader.isAtEnd) {
    // How much of its key an entry shares with the one before.
    reader.number();
    const keyBytes = reader.number();
    const valueBytes = reader.number();
    reader.take(keyBytes);
    const value = new FieldReader(reader.take(valueBytes));
    blocks.push(readBlock(value));
    reader.isOdd ||= value.isOdd;
  }
  if (reader.isOdd) throw damagedAt(table, directory.offset, 'malformed index block');
  return blocks;
}

/** Behind the entries are the offsets of some of them, and how many offsets there are, 4 bytes each. */
function entriesOf(content: Buffer): Buffer {
  const offsetCount = content.length < 4 ? 0 : content.readUInt32LE(content.length - 4);
  return content.subarray(0, Math.max(0, content.length - 4 * (1 + offsetCount)));
}

function contentOf(table: LevelFile, { offset, length }: Block): Buffer {
  const end = offset + length;
  const stored = table.bytes.subarray(offset, end);
  const compression = table.bytes[end];
  if (compression === plain) return stored;
  if (compression !== snappy) throw damagedAt(table, offset, 'unknown block compression type');
  try {
    return Buffer.from(table.codecs.uncompress(stored));
  } catch {
    throw damagedAt(table, offset, 'block cannot be decompressed');
  }
}
