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

void t.test('a picture is drawn on the alternate screen when it changes, and lines stay behind it', (t) => {
  const { screen, written } = terminal(24, 80);
  screen.draw(({ rows, columns }) => [`${columns}`, `${rows}`]);
  screen.draw(() => ['three']);
  screen.draw(() => ['three']);
  screen.print('news');
  t.same(written, [`${enter}${clear}80\n24`, `${clear}three`, `${leave}news\n${enter}${clear}three`]);
  t.end();
});

void t.test('a closed screen gives the terminal back, and draws no more', (t) => {
  const { screen, written } = terminal(24, 80);
  screen.draw(() => ['one']);
  screen.close();
  screen.draw(() => ['late']);
  screen.close();
  t.same(written.slice(1), [leave]);
  t.end();
});

void t.test('without a picture a line is just a line', (t) => {
  const { screen, written } = terminal(24, 80);
  screen.print('x');
  t.same(written, ['x\n']);
  t.end();
});

void t.test('control characters in a picture or a line do not reach the terminal', (t) => {
  const { screen, written } = terminal(24, 80);
  screen.print('a\x1b[2J\rb\nc');
  screen.draw(() => ['\x1b[1;31md\x1b[0m\x9b2J']);
  t.same(written, ['a b\nc\n', `${enter}${clear}d`]);
  t.end();
});
