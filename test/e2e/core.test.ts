import t from 'tap';
import { testCore } from './core.ts';

t.test('the core works on the Node that runs the tests', (t) => testCore(t, process.execPath));
