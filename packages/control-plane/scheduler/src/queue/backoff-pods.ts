/**
 * Stores the pods that a cluster event has woken before their backoff expired. The scheduler attempts them early when it
 * has nothing else to do.
 *
 * One new node can wake thousands of replicas, and hold ten. Pods that look alike therefore stand in one *line*. When one
 * of them fails, it *holds* the line until it leaves the unschedulable sub-queue, because an event that can help the
 * others wakes that pod too. A held pod is still attempted when its backoff expires, which updates its condition.
 */
import type { Pod } from '@flotilla/api';
import { oncePerSpec } from '../nodes/lean-pod.ts';
import { type Heap, createHeap } from './heap.ts';
import type { Waiting } from './unschedulable-pods.ts';

interface Line {
  readonly key: string;
  /** It is never empty. */
  readonly members: Heap<Waiting>;
  /** The key of the unschedulable pod that holds the line. */
  holder: string | undefined;
}

export interface BackoffPodsOptions {
  /** The order of early attempts. */
  readonly compare: (a: Waiting, b: Waiting) => number;
  readonly isNominated: (key: string) => boolean;
}

let specs = 0;
const specNumberOf = oncePerSpec(() => specs++);
/** A pod with a longer description stands alone, so that large annotations are not kept twice. */
const descriptionMaxLength = 4096;

/** Returns a string that is equal for pods that fit on the same nodes, or undefined if the pod is like no other. */
function describe(pod: Pod): string | undefined {
  const { metadata, spec, status } = pod;
  if (spec.resourceClaims || spec.volumes?.some(({ ephemeral }) => ephemeral)) return undefined;
  const { namespace, labels, annotations, ownerReferences } = metadata;
  const parts = [namespace, labels, annotations, ownerReferences, status?.extendedResourceClaimStatus];
  const description = JSON.stringify([specNumberOf(pod), ...parts]);
  return description.length > descriptionMaxLength ? undefined : description;
}

const byKey = ({ key }: { readonly key: string }): string => key;
const firstOf = ({ members }: Line): Waiting => members.peek() as Waiting;

export class BackoffPods {
  readonly #options: BackoffPodsOptions;
  readonly #byDue = createHeap<Waiting>(byKey, (a, b) => a.dueMs - b.dueMs);
  readonly #lines = new Map<string, Line>();
  /** The line of each pod. */
  readonly #lineOf = new Map<string, Line>();
  /** The lines that are not held, in the order of their first pods. */
  readonly #open: Heap<Line>;
  /** The other lines, by their holder. */
  readonly #held = new Map<string, Line>();

  constructor(options: BackoffPodsOptions) {
    this.#options = options;
    this.#open = createHeap<Line>(byKey, (a, b) => options.compare(firstOf(a), firstOf(b)));
  }

  get size(): number {
    return this.#byDue.size;
  }

  get(key: string): Waiting | undefined {
    return this.#byDue.get(key);
  }

  /** Returns the pod whose backoff expires first. */
  peek(): Waiting | undefined {
    return this.#byDue.peek();
  }

  put(waiting: Waiting): void {
    this.remove(waiting.key);
    const key = this.#lineKeyOf(waiting);
    const line = this.#lines.get(key) ?? { key, members: createHeap(byKey, this.#options.compare), holder: undefined };
    this.#lines.set(key, line);
    this.#lineOf.set(waiting.key, line);
    this.#byDue.put(waiting);
    line.members.put(waiting);
    if (line.holder === undefined) this.#open.put(line);
  }

  remove(key: string): Waiting | undefined {
    const line = this.#lineOf.get(key);
    if (!line) return undefined;
    this.#open.remove(line.key);
    this.#lineOf.delete(key);
    line.members.remove(key);
    if (line.members.size === 0) {
      this.#lines.delete(line.key);
      this.#held.delete(line.holder ?? '');
    } else if (line.holder === undefined) this.#open.put(line);
    return this.#byDue.remove(key);
  }

  /** Removes and returns the next pod to attempt early. */
  pop(): Waiting | undefined {
    const line = this.#open.peek();
    return line && this.remove(firstOf(line).key);
  }

  /** Stops the early attempts of the pods that look like one that has just failed. */
  hold(failed: Waiting): void {
    const line = this.#lines.size === 0 ? undefined : this.#lines.get(this.#lineKeyOf(failed));
    if (!line) return;
    this.#open.remove(line.key);
    this.#held.delete(line.holder ?? '');
    this.#held.set((line.holder = failed.key), line);
  }

  /** Opens the line that a pod holds. Returns false if it holds none. */
  release(holder: string): boolean {
    const line = this.#held.get(holder);
    if (!line) return false;
    this.#held.delete(holder);
    line.holder = undefined;
    this.#open.put(line);
    return true;
  }

  /** A nominated pod stands alone, because room is kept for it, and so does a pod that is attempted with its group. */
  #lineKeyOf({ key, pod }: Waiting): string {
    return (this.#options.isNominated(key) || pod.spec.schedulingGroup ? undefined : describe(pod)) ?? key;
  }
}
