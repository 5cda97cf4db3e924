/**
 * The output of a command: plain messages, and the live view. The live view is drawn on the terminal's alternate
 * screen, as `top` does. That screen has no scrollback, so redraws, key presses and resizes leave nothing behind.
 */
import { printableLines } from '@flotilla/base';

export interface Screen {
  readonly isTerminal: boolean;
  /** The terminal's current height in lines. `columns` is its width. */
  readonly rows: number;
  readonly columns: number;
  /**
   * Prints a message. Control characters are replaced by spaces, because the message may quote untrusted text from the
   * cluster's objects (CVE-2021-25743).
   */
  write(text: string): void;
  /**
   * Prints text without filtering control characters. It is for data such as logs and manifests, and for Flotilla's own
   * escape sequences.
   */
  writeRaw(text: string): void;
}

/**
 * Creates a Screen that writes to a stream.
 * @param onOutput receives a copy of everything that is written
 */
export function createStreamScreen(stream: NodeJS.WriteStream, onOutput: (text: string) => void): Screen {
  const writeRaw = (text: string): void => {
    stream.write(text);
    onOutput(text);
  };
  return {
    isTerminal: stream.isTTY,
    // Fall back to 80×24, because a terminal of unknown size reports 0 rows and columns.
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

/**
 * A screen with ordinary printed lines and a live view. The live view is redrawn in place, and hides the printed lines
 * while it is shown. If the output is not a terminal, there is no live view.
 */
export interface LiveScreen {
  readonly isTerminal: boolean;
  /**
   * Prints a permanent line to the normal screen. While the live view is shown, the line stays hidden until `close` is
   * called.
   */
  print(line: string): void;
  /**
   * Draws the live view with the lines that `render` returns for the terminal's current size. The lines must fit on the
   * screen.
   */
  draw(render: (size: ScreenSize) => readonly string[]): void;
  /** Removes the live view permanently and returns to the normal screen. Idempotent. */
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
      // Skip the redraw if nothing has changed, because a redraw would clear the selection of a user who is copying a
      // command.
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
