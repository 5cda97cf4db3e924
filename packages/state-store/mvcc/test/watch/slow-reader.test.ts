/** Tests what a watch stream retains for a client that keeps reading, but never catches up. */
import { setImmediate } from 'node:timers/promises';
import { collectGarbage } from '@flotilla/base/test/support/retained-bytes';
import { createStore } from '@flotilla/mvcc';
import t from 'tap';
import { execute } from '../support/server.ts';
import { createTestHub } from '../support/watching.ts';
import { exceeded, kibibyte, mebibyte, refuseIf, testBoundaries } from '@flotilla/base/test/support/boundaries';

t.test('a watch stream frees the responses that it has sent, even if its queue never empties', async (t) => {
  const store = createStore();
  const sent: WeakRef<object>[] = [];
  let read = (): void => undefined;
  const sink = {
    write(response: object): boolean {
      sent.push(new WeakRef(response));
      return false;
    },
    drained: () => new Promise<void>((resolve) => (read = resolve)),
    end: () => undefined,
  };
  const { hub } = createTestHub(store);
  const header = () => ({ clusterId: 11n, memberId: 12n, raftTerm: 3 });
  const key = Buffer.from('a');
  hub.openStream({ header, maxFragmentBytes: Infinity, sink }).receive({ create_request: { key } });
  for (let i = 0; i < 300; i++) execute(store, { type: 'put', request: { key } });
  while (sent.length <= 100) {
    read();
    await setImmediate();
  }
  collectGarbage();
  const retained = sent.filter((response) => response.deref()).length;
  // V8's compiler may still refer to a few of them.
  t.ok(retained < 50, `${retained} of the sent responses are retained`);
  t.equal(hub.pendingEvents, 200);
});

testBoundaries(t, {
  'the bytes of events that are queued for a watch stream that is not read': {
    limit: 8 * mebibyte,
    margin: 256 * kibibyte,
    async attempt(bytes) {
      const store = createStore();
      const { hub } = createTestHub(store);
      const sink = { write: () => false, drained: () => new Promise<void>(() => undefined), end: () => undefined };
      const header = () => ({ clusterId: 11n, memberId: 12n, raftTerm: 3 });
      const [key, value] = [Buffer.from('a'), Buffer.alloc(64 * kibibyte)];
      hub.openStream({ header, maxFragmentBytes: Infinity, sink }).receive({ create_request: { key } });
      for (let index = 0; index < bytes / value.length; index++) {
        execute(store, { type: 'put', request: { key, value } });
        await setImmediate();
      }
      refuseIf(hub.slowWatcherCount > 0);
    },
    refusal: exceeded,
  },
});
