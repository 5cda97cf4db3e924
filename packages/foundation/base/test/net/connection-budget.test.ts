/** Tests which connections the connection budget evicts when it is exhausted. */
import { createConnectionBudget } from '@flotilla/base';
import t from 'tap';
import { maxFileDescriptors } from '../../dist/file-descriptors.js';
import { exceeded, refuseIf, testBoundaries } from '../support/boundaries.ts';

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

await t.test(
  'one client may use the whole connection budget, but loses connections to make room when other clients connect',
  async (t) => {
    const { connect, held } = budgetOf(100);
    connect('a', { count: 1000 });
    t.equal(held('a'), 100);
    connect('b', { count: 30 });
    connect('a', { count: 1000 });
    t.same([held('a'), held('b')], [70, 30]);
  },
);

await t.test(
  'during a flood, the connection budget keeps the oldest and newest connections from the flooding address',
  async (t) => {
    const { connect } = budgetOf(100);
    const old = connect('local', { count: 10 });
    connect('local', { count: 1000 });
    const recent = connect('local');
    connect('local', { count: 40 });
    t.ok([...old, ...recent].every(({ isOpen }) => isOpen()));
  },
);

await t.test(
  'under the connection budget, a flood cannot evict authenticated clients, and authenticated clients cannot lock out new clients',
  async (t) => {
    const { connect, held } = budgetOf(100);
    connect('a', { count: 80, isTrusted: true });
    connect('flood', { count: 1000 });
    t.same([held('a'), held('flood')], [80, 20]);
    connect('a', { count: 1000, isTrusted: true });
    t.ok(connect('b', { count: 5 }).every(({ isOpen }) => isOpen()));
  },
);

await t.test('releasing a connection twice returns its descriptor to the connection budget only once', async (t) => {
  const { connect, held } = budgetOf(100);
  for (const { lease } of connect('a', { count: 100 })) [1, 2].forEach(() => lease.release());
  connect('b', { count: 1000 });
  t.equal(held('b'), 100);
});

testBoundaries(t, {
  'the hundredths of its file descriptors that the listeners of a process use': {
    limit: 75,
    margin: 1,
    async attempt(hundredths) {
      // A copy of the module has a budget that no other test has used.
      const url = new URL(`../../dist/net/connection-budget.js?${hundredths}`, import.meta.url);
      const budget = (
        (await import(url.href)) as typeof import('../../dist/net/connection-budget.js')
      ).connectionBudget();
      let isEvicted = false;
      const request = { client: 'a', descriptors: maxFileDescriptors() / 1_000, evict: () => void (isEvicted = true) };
      for (let index = 0; index < 10 * hundredths; index++) budget.admit({ ...request }).trust();
      refuseIf(isEvicted);
    },
    refusal: exceeded,
  },
});
