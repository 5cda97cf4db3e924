/**
 * The component manager, after k0s's: it launches each component once those that it waits for are ready, takes a
 * changed list while it runs, and stops all in reverse order of their dependencies. It does not know what a component
 * is or where it runs; restarting a process is up to its instance.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Clock, OperatingError, allEnded } from '@flotilla/base';

/** Dependencies are given by kind and cover every component of that kind, if there is any. They must not form a cycle. */
export interface ManagedComponent {
  /** Unique among those of its kind. Users choose some names, so a node may be called like another component. */
  readonly name: string;
  readonly kind: string;
  /** The component starts once these are ready, and stops before them. */
  readonly waitsFor: readonly string[];
  /** The component stops before these, but starts without waiting for them because it retries on its own. */
  readonly uses: readonly string[];
  /** Shutdown grace period, in addition to whatever its dependents did not use of theirs. */
  readonly stopGraceMs: number;
}

export interface ComponentInstance {
  /** Resolves when it serves for the first time; rejects if it never will. */
  readonly ready: Promise<void>;
  /** Stops it, by force after `graceMs` where that is possible. It may still be starting. */
  close(graceMs: number): Promise<void>;
}

export interface ComponentManager<Plan, Instance> {
  /**
   * Replaces the list. A component that is no longer listed stops; one whose plan changed stops and starts again, and
   * its dependents keep running.
   */
  apply(plans: readonly Plan[]): void;
  /**
   * Resolves when all components of these kinds are ready. Default: of all kinds.
   * @throws the error of any listed component that failed to start; OperatingError `COMPONENT_STOPPED` after `close`
   */
  ready(kinds?: readonly string[]): Promise<void>;
  /** In the order of the list. A component that still waits has no instance. */
  readonly components: readonly { readonly plan: Plan; readonly instance: Instance | undefined }[];
  /** Stops every component, even if some fail to. Idempotent. @throws the first failure */
  close(): Promise<void>;
}

export interface ComponentManagerOptions<Plan, Instance> {
  readonly launch: (plan: Plan) => Instance;
  /** Called before the component's dependents launch, so that it can `apply` new plans for them. */
  readonly onReady: (plan: Plan, instance: Instance) => void;
  readonly clock: Clock;
}

interface Slot<Plan, Instance> {
  readonly plan: Plan;
  instance: Instance | undefined;
  state: { readonly type: 'pending' | 'ready' } | { readonly type: 'failed'; readonly error: unknown };
}

const idOf = ({ kind, name }: ManagedComponent): string => `${kind}/${name}`;

export function createComponentManager<Plan extends ManagedComponent, Instance extends ComponentInstance>(
  options: ComponentManagerOptions<Plan, Instance>,
): ComponentManager<Plan, Instance> {
  const { launch, onReady, clock } = options;
  let slots: readonly Slot<Plan, Instance>[] = [];
  /** Components whose old instance is still stopping. It may hold ports and files that its successor needs. */
  const stopping = new Set<string>();
  const retirements: Promise<void>[] = [];
  const waiters = new Set<() => void>();
  let closing: Promise<void> | undefined;

  const areReady = (kinds: readonly string[] | undefined): boolean =>
    slots.every(({ plan, state }) => state.type === 'ready' || kinds?.includes(plan.kind) === false);

  function reconcile(): void {
    for (const slot of closing ? [] : slots) {
      const isWaiting = !slot.instance && slot.state.type === 'pending' && !stopping.has(idOf(slot.plan));
      if (isWaiting && areReady(slot.plan.waitsFor)) void start(slot);
    }
    for (const wake of waiters) wake();
    waiters.clear();
  }

  async function start(slot: Slot<Plan, Instance>): Promise<void> {
    try {
      const instance = (slot.instance = launch(slot.plan));
      await instance.ready;
      if (!closing && slots.includes(slot)) onReady(slot.plan, instance);
      slot.state = { type: 'ready' };
    } catch (error) {
      slot.state = { type: 'failed', error };
    }
    reconcile();
  }

  function retire({ plan, instance }: Slot<Plan, Instance>): void {
    if (!instance) return;
    stopping.add(idOf(plan));
    const closed = instance.close(plan.stopGraceMs);
    // `close` reports a failure.
    retirements.push(closed);
    const release = (): void => {
      stopping.delete(idOf(plan));
      reconcile();
    };
    closed.then(release, release);
  }

  function slotFor(plan: Plan): Slot<Plan, Instance> {
    const old = slots.find((slot) => idOf(slot.plan) === idOf(plan));
    return old && isDeepStrictEqual(old.plan, plan) ? old : { plan, instance: undefined, state: { type: 'pending' } };
  }

  return {
    apply(plans) {
      if (closing) return;
      const [old, next] = [slots, plans.map(slotFor)];
      slots = next;
      for (const slot of old) if (!next.includes(slot)) retire(slot);
      reconcile();
    },
    async ready(kinds) {
      for (;;) {
        if (closing) throw new OperatingError('COMPONENT_STOPPED', 'the cluster was stopped before it was ready');
        for (const { state } of slots) if (state.type === 'failed') throw state.error;
        if (areReady(kinds)) return;
        await new Promise<void>((resolve) => waiters.add(resolve));
      }
    },
    get components() {
      return slots;
    },
    close() {
      closing ??= allEnded([...stopInReverse(slots, clock), ...retirements]).then(() => undefined);
      reconcile();
      return closing;
    },
  };
}

/**
 * Stops each component as soon as its dependents have stopped. Deadlines add up along the dependencies: with 1,900 ms for
 * a kubelet and 400 ms for the API server, the API server is killed 2,300 ms from now, however early the kubelet exited.
 */
function stopInReverse(
  slots: readonly Slot<ManagedComponent, ComponentInstance>[],
  clock: Clock,
): readonly Promise<void>[] {
  const startedMs = clock.monotonicMs();
  const stops = new Map<ManagedComponent, { readonly deadlineMs: number; readonly done: Promise<void> }>();
  const stop = ({ plan, instance }: (typeof slots)[number]): { deadlineMs: number; done: Promise<void> } => {
    const known = stops.get(plan);
    if (known) return known;
    const dependents = slots.filter((other) => [...other.plan.waitsFor, ...other.plan.uses].includes(plan.kind));
    const before = dependents.map(stop);
    const deadlineMs = Math.max(startedMs, ...before.map((one) => one.deadlineMs)) + plan.stopGraceMs;
    const done = Promise.allSettled(before.map((one) => one.done)).then(() =>
      instance?.close(Math.max(0, deadlineMs - clock.monotonicMs())),
    );
    stops.set(plan, { deadlineMs, done });
    return { deadlineMs, done };
  };
  return slots.map((slot) => stop(slot).done);
}
