/**
 * The one reader of the files that users name. It bounds their size, and turns them into text. They are UTF-8, or have
 * a byte order mark that says otherwise.
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js';
import { OperatingError } from '../errors.ts';
import { ByteCollector, readBytes } from '../limits/read-bytes.ts';

export const fileMaxBytes = 64 * 1024 ** 2;

const tooLarge = (file: string, maxBytes: number): OperatingError =>
  new OperatingError('FILE_TOO_LARGE', `${file} is larger than ${maxBytes / 1024 ** 2} MiB`);

/** @throws OperatingError `FILE_TOO_LARGE` or `TEXT_INVALID`, or Node's error if the file can't be read */
export function readTextFile(file: string, maxBytes = fileMaxBytes): string {
  return decodeText(readFileBytes(file, maxBytes), file);
}

/** @throws OperatingError `FILE_TOO_LARGE` or `TEXT_INVALID` */
export async function readStandardInput(maxBytes = fileMaxBytes): Promise<string> {
  const name = 'standard input';
  return decodeText(await readBytes(process.stdin, maxBytes, () => tooLarge(name, maxBytes)), name);
}

/** @throws OperatingError `FILE_TOO_LARGE`, or Node's error if the file can't be read */
export function readFileBytes(file: string, maxBytes = fileMaxBytes): Buffer {
  const descriptor = openSync(file, 'r');
  try {
    return readDescriptor(descriptor, file, maxBytes);
  } finally {
    closeSync(descriptor);
  }
}

/** Reads to the end. It counts the bytes, because a pipe or a device does not tell its size. */
export function readDescriptor(descriptor: number, name: string, maxBytes = fileMaxBytes): Buffer {
  const { size } = fstatSync(descriptor);
  if (size > maxBytes) throw tooLarge(name, maxBytes);
  const content = new ByteCollector();
  for (;;) {
    const bytes = Buffer.allocUnsafe(Math.max(size - content.size, 4000));
    const count = readSync(descriptor, bytes);
    if (count === 0) return content.take();
    if (content.size + count > maxBytes) throw tooLarge(name, maxBytes);
    content.add(bytes.subarray(0, count));
  }
}

/**
 * @param file the name for messages
 * @throws OperatingError `TEXT_INVALID`, which names the line, for an invalid byte or a NUL character
 */
export function decodeText(bytes: Uint8Array, file: string): string {
  const encoding = getBOMEncoding(bytes) ?? 'utf-8';
  const refuse = (text: string, character: string, problem: string): OperatingError => {
    const line = text.slice(0, text.indexOf(character)).split('\n').length;
    return new OperatingError('TEXT_INVALID', `line ${line} of ${file} ${problem}: save the file as UTF-8`);
  };
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw refuse(new TextDecoder(encoding).decode(bytes), '\uFFFD', `is not valid ${encoding.toUpperCase()}`);
  }
  if (text.includes('\0')) throw refuse(text, '\0', 'has a NUL character');
  return text;
}
