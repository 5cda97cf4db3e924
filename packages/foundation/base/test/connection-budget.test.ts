import { createConnectionBudget } from '@flotilla/base';
import t from 'tap';

function budgetOf(capacity: number) {
  const budget = createConnectionBudget(capacity);
  const open = new Set<{ readonly client: string }>();
  const connect = (client: string, { count = 1, isTrusted = false } = {}) =>
    Array.from({ length: count }, () => {
      const connection = { client };
      const lease = budget.admit({ client, descriptors: 1, evict: () => open.delete(connection) });
      if (isTrusted) lease.trust();
      open.add(connection);
      return { lease, isOpen: () => open.has(connection) };
    });
  return { connect, held: (name: string) => [...open].filter(({ client }) => client === name).length };
}

await t.test('one client may use the whole budget, and must share it when others come', async (t) => {
  const { connect, held } = budgetOf(100);
  connect('a', { count: 1000 });
  t.equal(held('a'), 100);
  connect('b', { count: 30 });
  connect('a', { count: 1000 });
  t.same([held('a'), held('b')], [70, 30]);
});

await t.test('a flood spares the old and the new connections from its own address', async (t) => {
  const { connect } = budgetOf(100);
  const old = connect('local', { count: 10 });
  connect('local', { count: 1000 });
  const recent = connect('local');
  connect('local', { count: 40 });
  t.ok([...old, ...recent].every(({ isOpen }) => isOpen()));
});

await t.test('a flood does not displace authenticated clients, and they cannot lock out new ones', async (t) => {
  const { connect, held } = budgetOf(100);
  connect('a', { count: 80, isTrusted: true });
  connect('flood', { count: 1000 });
  t.same([held('a'), held('flood')], [80, 20]);
  connect('a', { count: 1000, isTrusted: true });
  t.ok(connect('b', { count: 5 }).every(({ isOpen }) => isOpen()));
});

await t.test('a released connection is returned once', async (t) => {
  const { connect, held } = budgetOf(100);
  for (const { lease } of connect('a', { count: 100 })) [1, 2].forEach(() => lease.release());
  connect('b', { count: 1000 });
  t.equal(held('b'), 100);
});
