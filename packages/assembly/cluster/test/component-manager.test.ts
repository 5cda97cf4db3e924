/** Tests the order in which the component manager starts, restarts and stops components. */
import { setImmediate } from 'node:timers/promises';
import { createManualClock } from '@flotilla/base';
import t from 'tap';
import { type ManagedComponent, createComponentManager } from '../dist/manager/component-manager.js';

interface Plan extends ManagedComponent {
  readonly version?: number;
}

const plan = (name: string, more: Partial<Plan> = {}): Plan => ({
  name,
  kind: name,
  waitsFor: [],
  uses: [],
  stopGraceMs: 0,
  ...more,
});

/**
 * Creates a component manager with fake components. The test controls when each of them becomes ready and when it
 * finishes stopping.
 */
function scripted(plans: readonly Plan[]) {
  const clock = createManualClock();
  const log: string[] = [];
  const pending = new Map<string, { resolve(): void; reject(error: Error): void }>();
  const step = (key: string, line = key) =>
    new Promise<void>((resolve, reject) => {
      log.push(line);
      pending.set(key, { resolve, reject });
    });
  const manager = createComponentManager({
    clock,
    onReady: () => undefined,
    launch: ({ name }: Plan) => ({
      ready: step(`start ${name}`),
      close: (graceMs: number) => step(`stop ${name}`, `stop ${name} within ${graceMs}`),
    }),
  });
  manager.apply(plans);
  /** Completes or fails a pending start or stop, and returns the manager's actions since the last call. */
  const finish = async (key = '', error?: Error): Promise<readonly string[]> => {
    if (error) pending.get(key)?.reject(error);
    else pending.get(key)?.resolve();
    await setImmediate();
    return log.splice(0);
  };
  return { manager, clock, finish };
}

void t.test(
  'the component manager starts a component only when every component of a kind in its waitsFor list is ready',
  async (t) => {
    const members = [plan('m1', { kind: 'member' }), plan('m2', { kind: 'member' })];
    const { finish } = scripted([
      plan('api', { waitsFor: ['member', 'absent'] }),
      plan('eager', { uses: ['api'] }),
      ...members,
    ]);
    t.same(await finish(), ['start eager', 'start m1', 'start m2']);
    t.same(await finish('start m1'), []);
    t.same(await finish('start m2'), ['start api']);
  },
);

void t.test(
  "the component manager stops components in reverse order even if one fails to stop, and adds a component's unused grace period to that of the next",
  async (t) => {
    const { manager, clock, finish } = scripted([
      plan('store', { stopGraceMs: 400 }),
      plan('api', { uses: ['store'], stopGraceMs: 400 }),
      plan('node', { waitsFor: ['api'], stopGraceMs: 2000 }),
    ]);
    for (const name of ['store', 'api', 'node']) await finish(`start ${name}`);
    const broken = new Error('broken');
    const closed = t.rejects(manager.close(), broken);
    t.same(await finish(), ['stop node within 2000']);
    await clock.advance(500);
    t.same(await finish('stop node', broken), ['stop api within 1900']);
    t.same(await finish('stop api'), ['stop store within 2300']);
    await finish('stop store');
    await closed;
  },
);

void t.test(
  'the component manager restarts a changed component after its old instance has stopped, and leaves unchanged ones running',
  async (t) => {
    const { manager, finish } = scripted([plan('same'), plan('changed'), plan('removed')]);
    for (const name of ['same', 'changed', 'removed']) await finish(`start ${name}`);
    manager.apply([plan('same'), plan('changed', { version: 2 }), plan('added')]);
    t.same(await finish(), ['stop changed within 0', 'stop removed within 0', 'start added']);
    t.same(await finish('stop changed'), ['start changed']);
  },
);

void t.test(
  'the component manager allows components of different kinds to share a name, such as a node named admin',
  async (t) => {
    const plans = [plan('admin', { kind: 'kubelet' }), plan('admin')];
    const { manager, finish } = scripted(plans);
    t.same(await finish(), ['start admin', 'start admin']);
    manager.apply(plans);
    t.same(await finish(), []);
  },
);

void t.test(
  'the component manager does not start the dependents of a failed component until that component is no longer configured',
  async (t) => {
    const dependent = plan('api', { waitsFor: ['sandbox'] });
    const { manager, finish } = scripted([plan('sandbox'), dependent]);
    const broken = new Error('broken');
    const failed = t.rejects(manager.ready(['api']), broken);
    t.same(await finish('start sandbox', broken), ['start sandbox']);
    await failed;
    manager.apply([dependent]);
    t.same(await finish('start api'), ['stop sandbox within 0', 'start api']);
    await t.resolves(manager.ready());
  },
);

void t.test(
  'after close, the component manager starts no more components, and pending ready calls reject',
  async (t) => {
    const { manager, finish } = scripted([plan('store'), plan('api', { waitsFor: ['store'] })]);
    const told = t.rejects(manager.ready(), { code: 'COMPONENT_STOPPED' });
    const closed = manager.close();
    t.same(await finish('start store'), ['start store', 'stop store within 0']);
    await finish('stop store');
    await Promise.all([closed, told]);
  },
);
