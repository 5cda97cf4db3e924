/**
 * A list of paths that is stored in a file, each path terminated by NUL, so that its memory use does not grow with its
 * length.
 */
import { appendFileSync, createReadStream, writeFileSync } from 'node:fs';
import { splitStream } from './streams.ts';

/** An append-only list of paths in a file. Iterating over it first flushes the buffered paths. */
export interface PathList extends AsyncIterable<string> {
  add(path: string): void;
}

const bufferMaxLength = 64 << 10;

export function createPathList(file: string): PathList {
  writeFileSync(file, '');
  let buffered = '';
  const flush = (): void => {
    appendFileSync(file, buffered, 'latin1');
    buffered = '';
  };
  return {
    add(path) {
      buffered += `${path}\0`;
      if (buffered.length > bufferMaxLength) flush();
    },
    [Symbol.asyncIterator]() {
      flush();
      return readPathList(file)[Symbol.asyncIterator]();
    },
  };
}

export function readPathList(file: string): AsyncIterable<string> {
  return { [Symbol.asyncIterator]: () => splitStream(createReadStream(file), '\0') };
}
