/**
 * Tests that a large write neither blocks the event loop nor produces a huge error response. `test/integration/growth/` measures
 * how the cost grows with size.
 */
import { type KubeObject, type WriteRequest, configMaps, networkPolicies, objectWrite, pods } from '@flotilla/api';
import { systemClock, systemRandomness } from '@flotilla/base';
import t from 'tap';
import { RequestSlice } from '../../dist/request/scheduler.js';

function write(kind: WriteRequest['target']['kind'], fields: object, more: Partial<WriteRequest> = {}) {
  const { apiVersion } = kind;
  const request: WriteRequest = {
    operation: 'create',
    target: { kind, namespace: 'default', name: more.operation ? 'x' : '' },
    subresource: '',
    body: JSON.stringify({ apiVersion, kind: kind.kind, metadata: { name: 'x' }, ...fields }),
    contentType: 'application/apply-patch+yaml',
    fieldManager: 'test',
    force: false,
    fieldValidation: 'Warn',
    warn: () => undefined,
    ...more,
  };
  return objectWrite(request, { clock: systemClock, randomness: systemRandomness });
}

function messageOf(act: () => unknown): string {
  try {
    act();
    return '';
  } catch (error) {
    return (error as Error).message;
  }
}

const many = <T>(count: number, make: (index: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

t.test('the list of validation errors is cut short when each error repeats a long value', (t) => {
  const secret = { name: 'n'.repeat(100_000), items: many(50, () => ({ key: 'k', path: 'p' })) };
  const volumes = [{ name: 'v', projected: { sources: [{ secret }] } }];
  const rules = write(pods, { spec: { containers: [{ name: 'c', image: 'i' }], volumes } });
  const message = messageOf(() => rules.settle(undefined, rules.propose(undefined)));
  t.ok(message.endsWith('conflicting duplicate paths, and many more]'));
  t.end();
});

t.test('a server-side apply error counts all conflicts, but truncates their list when the message gets long', (t) => {
  const apply = (count: number, value: string, fieldManager: string, stored?: KubeObject): KubeObject => {
    const data = Object.fromEntries(many(count, (index) => [`${'k'.repeat(200)}${index}`, value]));
    return write(configMaps, { data }, { operation: 'patch', fieldManager }).propose(stored);
  };
  const stored = apply(2_000, 'a', 'first');
  t.equal(messageOf(() => apply(500, 'b', 'second', stored)).split('\n- ').length, 501);
  t.match(
    messageOf(() => apply(2_000, 'b', 'second', stored)),
    /^Apply failed with 2000 conflicts: [^]*\nand \d+ more$/u,
  );
  t.end();
});

t.test(
  'a pod with 60,000 empty containers is rejected before admission, with the same errors as a pod with 2,000',
  (t) => {
    const few = write(pods, { spec: { containers: many(2_000, () => ({})) } });
    const usual = messageOf(() => few.settle(undefined, few.propose(undefined)));
    t.match(usual, 'spec.containers[0].name: Required value');
    t.equal(
      messageOf(() => write(pods, { spec: { containers: many(60_000, () => ({})) } })),
      usual,
    );
    t.end();
  },
);

t.test('a NetworkPolicy with 60,000 valid empty ingress rules keeps all of them', (t) => {
  const rules = write(networkPolicies, { spec: { ingress: many(60_000, () => ({})) } });
  t.has(rules.settle(undefined, rules.propose(undefined)).object, { spec: { ingress: { length: 60_000 } } });
  t.end();
});

t.test(
  'RequestSlice.run, which runs long work in steps, yields to the event loop after a slow step so that timers can fire',
  async (t) => {
    const events: string[] = [];
    function* steps(): Generator<void, void> {
      setTimeout(() => events.push('timer'), 0);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 25);
      yield;
      events.push('second step');
    }
    await new RequestSlice().run(steps());
    t.same(events, ['timer', 'second step']);
  },
);
