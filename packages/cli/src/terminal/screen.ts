/**
 * The place where the command prints. A live picture is drawn on the terminal's alternate screen, as `top` does it. That screen has no
 * scrollback, so no redraw, key or change of size leaves a trail.
 */

export interface Screen {
  readonly isTerminal: boolean;
  /** The present size of the terminal. */
  readonly rows: number;
  readonly columns: number;
  write(text: string): void;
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

export function createLiveScreen(screen: Screen): LiveScreen {
  let state: State = { type: 'lines' };
  return {
    isTerminal: screen.isTerminal,
    print(line) {
      screen.write(state.type === 'picture' ? `${leaveAlternate}${line}\n${enterAlternate}${state.text}` : `${line}\n`);
    },
    draw(render) {
      if (state.type === 'closed') return;
      const { rows, columns } = screen;
      const text = clear + render({ rows, columns }).join('\n');
      const size = `${columns}x${rows}`;
      // Skip a needless redraw: it would clear the selection of a user who copies a command.
      if (state.type === 'picture' && state.text === text && state.size === size) return;
      screen.write(state.type === 'picture' ? text : enterAlternate + text);
      state = { type: 'picture', text, size };
    },
    close() {
      if (state.type === 'picture') screen.write(leaveAlternate);
      state = { type: 'closed' };
    },
  };
}
