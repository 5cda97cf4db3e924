/**
 * Implements fair queuing for the requests of one priority level that wait for a seat. The next request is taken from
 * the queue that has received the least service. A queue that was empty restarts at the same amount of service as the
 * active queues, so idle time earns no credit.
 */

export interface Waiting {
  /** Identifies the request's flow. */
  readonly flow: string;
  /** The number of seats that the request needs. */
  readonly width: number;
  /** Returns true if the request's user is below its per-user seat limit. */
  mayBegin(): boolean;
  /** Called once, when the request is dequeued to start. */
  begin(queue: Queue): void;
}

export interface Queue {
  /** The service that this queue has received, in seats multiplied by milliseconds. */
  work: number;
  readonly requests: Waiting[];
}

export interface QueueLimits {
  readonly queues: number;
  readonly handSize: number;
  /** Maximum number of requests in one queue. 0 means that requests are never queued. */
  readonly queueLengthLimit: number;
}

export class WaitingLine {
  limits: QueueLimits;
  length = 0;
  /** The queues, by index. Each queue is created on first use. */
  readonly #queues = new Map<number, Queue>();
  /** The virtual time of fair queuing: the `work` of the queue that was served last. */
  #position = 0;

  constructor(limits: QueueLimits) {
    this.limits = limits;
  }

  /**
   * Adds a request to the shortest of the queues that shuffle sharding assigns to its flow.
   * @returns a function that removes the request from the queue, or undefined if that queue is full.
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

  /** Starts the next request for which `mayBegin` is true. Returns false if there is no such request. */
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
 * Returns the queues that shuffle sharding assigns to a flow (its _hand_): `handSize` distinct indexes below `queues`,
 * derived from the flow's name. Two flows rarely have the same hand, so a busy flow fills only its own queues and other
 * flows almost always have a free queue.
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

/** Returns the 32-bit FNV-1a hash of a string. */
function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  return hash >>> 0;
}

/** Returns a SplitMix32 pseudorandom number generator, whose output is evenly distributed for any seed. */
function numbersFrom(seed: number): () => number {
  let state = seed;
  return () => {
    state = (state + 0x9e3779b9) | 0;
    let mixed = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
    return (mixed ^ (mixed >>> 15)) >>> 0;
  };
}
