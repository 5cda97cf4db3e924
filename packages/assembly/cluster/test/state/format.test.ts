import { checkStateFormat, stateDirectoryAt } from '@flotilla/cluster';
import t from 'tap';

t.test('if leave has kept the mounted store of a development build, the error says how to go on', (t) => {
  const state = stateDirectoryAt(t.testdir({ brain: {}, volumes: {} }));
  t.throws(() => checkStateFormat(state), { code: 'STATE_TOO_OLD', message: /unmount .*\/brain if/ });
  t.end();
});
