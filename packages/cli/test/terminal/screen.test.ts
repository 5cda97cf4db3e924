/**
 * Tests the escape sequences that `createLiveScreen` writes to draw the live view on the terminal's alternate screen.
 */
import t from 'tap';
import { createLiveScreen } from '../../dist/terminal/screen.js';

function terminal(rows: number, columns: number) {
  const written: string[] = [];
  return {
    written,
    screen: createLiveScreen({ isTerminal: true, rows, columns, writeRaw: (text) => written.push(text) }),
  };
}

const [enter, leave, clear] = ['\x1b[?1049h', '\x1b[?1049l', '\x1b[H\x1b[J'];

void t.test(
  'a LiveScreen redraws its view on the alternate screen only when it changes, and prints lines to the normal screen',
  (t) => {
    const { screen, written } = terminal(24, 80);
    screen.draw(({ rows, columns }) => [`${columns}`, `${rows}`]);
    screen.draw(() => ['three']);
    screen.draw(() => ['three']);
    screen.print('news');
    t.same(written, [`${enter}${clear}80\n24`, `${clear}three`, `${leave}news\n${enter}${clear}three`]);
    t.end();
  },
);

void t.test('closing a LiveScreen leaves the alternate screen, and later draws are ignored', (t) => {
  const { screen, written } = terminal(24, 80);
  screen.draw(() => ['one']);
  screen.close();
  screen.draw(() => ['late']);
  screen.close();
  t.same(written.slice(1), [leave]);
  t.end();
});

void t.test('a LiveScreen prints a line without escape sequences if no live view has been drawn', (t) => {
  const { screen, written } = terminal(24, 80);
  screen.print('x');
  t.same(written, ['x\n']);
  t.end();
});

void t.test('a LiveScreen removes control characters from printed lines and from the live view', (t) => {
  const { screen, written } = terminal(24, 80);
  screen.print('a\x1b[2J\rb\nc');
  screen.draw(() => ['\x1b[1;31md\x1b[0m\x9b2J']);
  t.same(written, ['a b\nc\n', `${enter}${clear}d`]);
  t.end();
});
