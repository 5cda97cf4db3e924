/**
 * The requests of one priority level that wait for a seat, in fair queues: the next one comes from the queue whose
 * requests have had the least work done. A queue that was empty restarts at the position of the others, so idle time
 * earns no credit.
 */

export interface Waiting {
  /** Identifies the request's flow. */
  readonly flow: string;
  /** Seats that it takes. */
  readonly width: number;
  /** Whether its user may have more seats. */
  mayBegin(): boolean;
  /** Called once, when it may begin. */
  begin(queue: Queue): void;
}

export interface Queue {
  /** The work done for this queue's requests: seats times milliseconds. */
  work: number;
  readonly requests: Waiting[];
}

export interface QueueLimits {
  readonly queues: number;
  readonly handSize: number;
  /** 0: requests are never queued. */
  readonly queueLengthLimit: number;
}

export class WaitingLine {
  limits: QueueLimits;
  length = 0;
  /** Made when they are first used. */
  readonly #queues = new Map<number, Queue>();
  /** The work of the queue that was served last. */
  #position = 0;

  constructor(limits: QueueLimits) {
    this.limits = limits;
  }

  /**
   * Joins the shortest queue of the flow's hand. @returns a function that leaves the queue; undefined when that queue
   * is full.
   */
  join(request: Waiting): (() => void) | undefined {
    const lengthOf = (index: number): number => this.#queues.get(index)?.requests.length ?? 0;
    const shortest = handOf(request.flow, this.limits).reduce((best, index) =>
      lengthOf(index) < lengthOf(best) ? index : best,
    );
    if (lengthOf(shortest) >= this.limits.queueLengthLimit) return undefined;
    const queue = this.#queues.get(shortest) ?? { work: 0, requests: [] };
    this.#queues.set(shortest, queue);
    if (queue.requests.length === 0) queue.work = Math.max(queue.work, this.#position);
    queue.requests.push(request);
    this.length++;
    return () => {
      const at = queue.requests.indexOf(request);
      if (at < 0) return;
      queue.requests.splice(at, 1);
      this.length--;
    };
  }

  /** Starts the next request that is allowed to start. @returns false when there is none. */
  beginNext(mayBegin: (request: Waiting) => boolean): boolean {
    let next: Queue | undefined;
    for (const queue of this.#queues.values()) {
      const [request] = queue.requests;
      if (request && (!next || queue.work < next.work) && mayBegin(request)) next = queue;
    }
    const request = next?.requests.shift();
    if (!next || !request) return false;
    this.length--;
    this.#position = next.work;
    request.begin(next);
    return true;
  }
}

/**
 * Shuffle sharding: each flow gets a small set of queues (its _hand_), computed from its name. Two flows seldom have
 * the same hand, so a busy flow fills only its own queues, and other flows nearly always have a free one.
 * @returns `handSize` different numbers below `queues`, always the same for the same flow.
 */
function handOf(
  flow: string,
  { queues, handSize }: { readonly queues: number; readonly handSize: number },
): readonly number[] {
  const next = numbersFrom(hashOf(flow));
  const hand = new Set<number>();
  while (hand.size < Math.min(handSize, queues)) hand.add(next() % queues);
  return [...hand];
}

/** FNV-1a. */
function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  return hash >>> 0;
}

/** SplitMix32: evenly spread from any start. */
function numbersFrom(seed: number): () => number {
  let state = seed;
  return () => {
    state = (state + 0x9e3779b9) | 0;
    let mixed = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
    return (mixed ^ (mixed >>> 15)) >>> 0;
  };
}
