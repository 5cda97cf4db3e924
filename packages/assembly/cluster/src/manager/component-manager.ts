/**
 * The component manager, modeled on that of k0s. It launches each component once its dependencies are ready, accepts
 * changes to the list of components while running, and stops components in reverse dependency order. It is independent
 * of what a component does and where it runs. Restarting a crashed process is the job of the component's instance.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Clock, OperatingError, allEnded } from '@flotilla/base';

/**
 * A component as the manager sees it. Dependencies are listed by kind and refer to all components of that kind, of
 * which there may be none. Dependencies must not form a cycle.
 */
export interface ManagedComponent {
  /**
   * The component's name, which is unique only within its kind. Users choose some names, so a node can have the same
   * name as another component.
   */
  readonly name: string;
  readonly kind: string;
  /** The kinds that must be ready before this component starts. This component also stops before them. */
  readonly waitsFor: readonly string[];
  /**
   * The kinds of components that this component uses but does not wait for at startup, because it retries until they
   * are available. This component stops before them.
   */
  readonly uses: readonly string[];
  /** The component's shutdown grace period. Any grace time that its dependents did not use is added to it. */
  readonly stopGraceMs: number;
}

export interface ComponentInstance {
  /** Resolves when the component first becomes ready. Rejects if it fails to start. */
  readonly ready: Promise<void>;
  /**
   * Stops the component, and kills it after `graceMs` if that is possible. May be called while the component is still
   * starting.
   */
  close(graceMs: number): Promise<void>;
}

export interface ComponentManager<Plan, Instance> {
  /**
   * Replaces the list of components. A component that is no longer listed is stopped. A component whose plan has
   * changed is restarted, while its dependents keep running.
   */
  apply(plans: readonly Plan[]): void;
  /**
   * Resolves when all components of the given kinds are ready. Default: all kinds.
   * @throws the error of any component in the manager's list that failed to start
   * @throws OperatingError `COMPONENT_STOPPED` if `close` has been called
   */
  ready(kinds?: readonly string[]): Promise<void>;
  /**
   * All components, in the order passed to `apply`. A component that is still waiting for its dependencies has no
   * instance.
   */
  readonly components: readonly { readonly plan: Plan; readonly instance: Instance | undefined }[];
  /**
   * Stops every component, even if stopping some of them fails. Idempotent.
   * @throws the first error from stopping a component
   */
  close(): Promise<void>;
}

export interface ComponentManagerOptions<Plan, Instance> {
  readonly launch: (plan: Plan) => Instance;
  /**
   * Called when a component becomes ready, before its dependents are launched, so that the callback can `apply` updated
   * plans for them.
   */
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
  /**
   * The IDs of components whose old instance is still stopping. The new instance must wait, because the old one may
   * still hold ports and files.
   */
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
    // Keep the promise so that the manager's `close` reports the error if this stop fails.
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
 * Stops each component as soon as its dependents have stopped. Grace periods accumulate along the dependency chain:
 * with 1,900 ms for a kubelet and 400 ms for the API server, the API server is killed 2,300 ms from now, no matter how
 * early the kubelet exited.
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
