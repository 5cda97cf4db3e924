/** Keeps the state of a client's connection, and reports its changes. */
import type { Logger } from '@flotilla/base';
import type { ConnectionState } from './api.ts';

export class Connectivity {
  readonly #logger: Logger;
  readonly #listeners = new Set<(state: ConnectionState) => void>();
  #state: ConnectionState = 'connected';

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  get state(): ConnectionState {
    return this.#state;
  }

  set(state: ConnectionState): void {
    if (this.#state === state || this.#state === 'closed') return;
    this.#state = state;
    if (state === 'disconnected') this.#logger.warn('no member of the store is serving');
    if (state === 'connected') this.#logger.info('the store is serving again');
    // A listener that throws must not end the probe that called it.
    for (const listener of this.#listeners) queueMicrotask(() => listener(state));
  }

  onChange(listener: (state: ConnectionState) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }
}
