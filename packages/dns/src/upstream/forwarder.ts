/**
 * Forwards questions for names outside of the cluster. Equal questions share one answer, both while it is pending and
 * while it is cached.
 */
import type { Clock, Logger } from '@flotilla/base';
import { ageAnswer, isSmallEnoughToKeep, lifetimeSeconds, questionKey } from '../protocol/message.ts';
import type { Protocol } from '../protocol/transports.ts';
import { askServer } from './upstream.ts';

export interface Forwarder {
  /** Undefined when nobody answers. */
  forward(question: Buffer, protocol: Protocol): Promise<Buffer | undefined>;
}

export interface ForwarderOptions {
  /** The addresses of the servers to ask, in order, as they are now. */
  readonly servers: () => Promise<readonly string[]>;
  readonly serverPort?: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Kept {
  readonly answer: Buffer;
  readonly receivedMs: number;
  readonly endsMs: number;
}

const answersMax = 10_000;
/** Maximum number of pending queries. Further ones fail at once. */
const waitingMax = 1_000;

export function createForwarder({ servers, serverPort = 53, clock, logger }: ForwarderOptions): Forwarder {
  const kept = new Map<string, Kept>();
  const waiting = new Map<string, Promise<Buffer | undefined>>();

  const ask = async (question: Buffer, protocol: Protocol): Promise<Buffer | undefined> => {
    for (const host of await servers()) {
      const answer = await askServer(question, { host, port: serverPort, protocol, clock });
      if (answer) return answer;
      logger.debug('upstream name server did not respond', { server: host });
    }
    return undefined;
  };
  const keep = (key: string, answer: Buffer): void => {
    const seconds = lifetimeSeconds(answer);
    if (seconds === 0) return;
    const [oldest] = kept.keys();
    if (kept.size >= answersMax && oldest !== undefined) kept.delete(oldest);
    const receivedMs = clock.monotonicMs();
    kept.set(key, { answer, receivedMs, endsMs: receivedMs + seconds * 1000 });
  };

  return {
    async forward(question, protocol) {
      const key = `${protocol} ${questionKey(question)}`;
      const known = kept.get(key);
      const nowMs = clock.monotonicMs();
      if (known && known.endsMs > nowMs) {
        return ageAnswer(known.answer, { question, seconds: Math.floor((nowMs - known.receivedMs) / 1000) });
      }
      kept.delete(key);
      const shared = waiting.get(key);
      if (!shared && waiting.size >= waitingMax) return undefined;
      const asking = shared ?? ask(question, protocol);
      if (!shared) waiting.set(key, asking);
      try {
        const answer = await asking;
        if (answer && !shared && isSmallEnoughToKeep({ question, answer })) keep(key, answer);
        return answer && ageAnswer(answer, { question, seconds: 0 });
      } finally {
        if (!shared) waiting.delete(key);
      }
    },
  };
}
