/** These tests check how `toObjectName` converts Docker names into valid Kubernetes object names. */
import t from 'tap';
import { toObjectName } from '@flotilla/compose';

await t.test(
  'toObjectName converts Docker names into distinct DNS labels, and leaves valid names unchanged',
  async (t) => {
    t.equal(toObjectName('web-1'), 'web-1');
    const names = ['a-b', 'a_b', 'a.b', 'A_b', '1st', '_', 'x'.repeat(80), 'x'.repeat(81)].map(toObjectName);
    t.equal(new Set(names).size, names.length);
    for (const name of names) t.match(name, /^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$/);
  },
);

await t.test(
  "toObjectName sanitizes an invalid or overlong name, and appends the first five hex digits of the original name's hash",
  async (t) => {
    const cases = [
      ['a', 'a'],
      ['x'.repeat(40), 'x'.repeat(40)],
      ['x'.repeat(41), `${'x'.repeat(34)}-31645`],
      ['a_b', 'a-b-648fa'],
      ['Web', 'web-29751'],
      ['1st', 'x1st-e01dd'],
      ['db_', 'db-a5176'],
    ] as const;
    for (const [name, objectName] of cases) t.equal(toObjectName(name), objectName);
    t.match(toObjectName('a._b'), /^a-b-\w{5}$/);
  },
);
