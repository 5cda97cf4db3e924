import t from 'tap';
import { objectNameOf } from '@flotilla/compose';

await t.test("Docker's names become distinct DNS labels, and valid ones stay", async (t) => {
  t.equal(objectNameOf('web-1'), 'web-1');
  const names = ['a-b', 'a_b', 'a.b', 'A_b', '1st', '_', 'x'.repeat(80), 'x'.repeat(81)].map(objectNameOf);
  t.equal(new Set(names).size, names.length);
  for (const name of names) t.match(name, /^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$/);
});
