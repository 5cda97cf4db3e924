/** Splits streamed text into lines. Unlike `readline`, it limits how much of an unterminated line it buffers. */
import type { Readable } from 'node:stream';

export interface Line {
  /** The text of the line, without the trailing newline. */
  readonly text: string;
  /** False if this is only a fragment of a line that is too long. The line continues in the next fragment. */
  readonly isEnded: boolean;
}

export interface LineSplitter {
  /** Adds a chunk of text and returns the lines that are now complete. */
  add(text: string): Line[];
  /** Ends the input and returns any text after the last newline as a final line. */
  end(): Line[];
}

/**
 * Creates a line splitter.
 * @param maxLength the maximum number of characters to buffer while waiting for a newline. A longer line is returned in
 *   fragments.
 */
export function createLineSplitter(maxLength: number): LineSplitter {
  let rest = '';
  return {
    add(text) {
      // Split only the new chunk, not the buffered text, so that a long line takes linear rather than quadratic time.
      const parts = text.split('\n');
      parts[0] = rest + (parts[0] ?? '');
      rest = parts.pop() ?? '';
      const lines: Line[] = parts.map((part) => ({ text: part, isEnded: true }));
      if (rest.length <= maxLength) return lines;
      lines.push({ text: rest, isEnded: false });
      rest = '';
      return lines;
    },
    end: () => (rest === '' ? [] : [{ text: rest, isEnded: true }]),
  };
}

/**
 * Yields the lines of a container's log. A line longer than 1 MiB is yielded in fragments, because a container might
 * never write a newline.
 */
export async function* readLogLines(log: Readable): AsyncGenerator<Line, void> {
  const splitter = createLineSplitter(1 << 20);
  for await (const chunk of log.setEncoding('utf8')) yield* splitter.add(String(chunk));
  yield* splitter.end();
}
