/** Splits text into lines. Unlike `readline`, it keeps a bounded part of a line that does not end. */
import type { Readable } from 'node:stream';

export interface Line {
  /** Without the newline. */
  readonly text: string;
  /** False for a piece of a line that is too long. The line continues in the next piece. */
  readonly isEnded: boolean;
}

export interface LineSplitter {
  /** Returns the lines that this text completes. */
  add(text: string): Line[];
  /** Returns the text after the last newline, if there is any, as the last line. */
  end(): Line[];
}

/** @param maxLength a line is passed on in pieces once more characters than this wait for their newline */
export function createLineSplitter(maxLength: number): LineSplitter {
  let rest = '';
  return {
    add(text) {
      // Only the new text is searched, so a long line costs linear time.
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

/** Yields the lines of a container's log, which may never end a line. One of more than 1 MiB comes in pieces. */
export async function* readLogLines(log: Readable): AsyncGenerator<Line, void> {
  const splitter = createLineSplitter(1 << 20);
  for await (const chunk of log.setEncoding('utf8')) yield* splitter.add(String(chunk));
  yield* splitter.end();
}
