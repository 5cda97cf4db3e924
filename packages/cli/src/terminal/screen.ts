/**
 * The place where the command prints. A live picture is drawn on the terminal's alternate screen, as `top` does it. That screen has no
 * scrollback, so no redraw, key or change of size leaves a trail.
 */
import { printableLines } from './text-table.ts';

export interface Screen {
  readonly isTerminal: boolean;
  /** The present size of the terminal. */
  readonly rows: number;
  readonly columns: number;
  /** Prints a message. It may quote the cluster's objects, so control characters become spaces (CVE-2021-25743). */
  write(text: string): void;
  /** Prints data such as logs and manifests, or our own escape sequences, unchanged. */
  writeRaw(text: string): void;
}

/** @param onOutput also gets all that is written */
export function createStreamScreen(stream: NodeJS.WriteStream, onOutput: (text: string) => void): Screen {
  const writeRaw = (text: string): void => {
    stream.write(text);
    onOutput(text);
  };
  return {
    isTerminal: stream.isTTY,
    // A terminal without a known size reports 0.
    get rows() {
      return stream.rows || 24;
    },
    get columns() {
      return stream.columns || 80;
    },
    write: (text) => writeRaw(printableLines(text)),
    writeRaw,
  };
}

/** Prints a message and a line feed to standard error. As in {@link Screen.write}, control characters become spaces. */
export function writeReport(text: string): void {
  process.stderr.write(`${printableLines(text)}\n`);
}

/** Lines that stay, and in front of them a picture that changes. Without a terminal there is no picture. */
export interface LiveScreen {
  readonly isTerminal: boolean;
  /** Prints a line that stays. A picture hides such lines until the screen is closed. */
  print(line: string): void;
  /** Shows the lines that `render` makes for the present size. The lines must fit on the screen. */
  draw(render: (size: ScreenSize) => readonly string[]): void;
  /** Takes the picture away for good. Idempotent. */
  close(): void;
}

export type ScreenSize = Pick<Screen, 'rows' | 'columns'>;

const enterAlternate = '\x1b[?1049h';
const leaveAlternate = '\x1b[?1049l';
const clear = '\x1b[H\x1b[J';

type State =
  | { readonly type: 'lines' | 'closed' }
  | { readonly type: 'picture'; readonly text: string; readonly size: string };

export function createLiveScreen(screen: Omit<Screen, 'write'>): LiveScreen {
  let state: State = { type: 'lines' };
  return {
    isTerminal: screen.isTerminal,
    print(given) {
      const line = printableLines(given);
      screen.writeRaw(
        state.type === 'picture' ? `${leaveAlternate}${line}\n${enterAlternate}${state.text}` : `${line}\n`,
      );
    },
    draw(render) {
      if (state.type === 'closed') return;
      const { rows, columns } = screen;
      const text = clear + printableLines(render({ rows, columns }).join('\n'));
      const size = `${columns}x${rows}`;
      // Skip a needless redraw: it would clear the selection of a user who copies a command.
      if (state.type === 'picture' && state.text === text && state.size === size) return;
      screen.writeRaw(state.type === 'picture' ? text : enterAlternate + text);
      state = { type: 'picture', text, size };
    },
    close() {
      if (state.type === 'picture') screen.writeRaw(leaveAlternate);
      state = { type: 'closed' };
    },
  };
}
