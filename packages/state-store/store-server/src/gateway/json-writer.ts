/** Writes the responses of a gateway call as JSON, and counts what the client has not read toward the budget. */
import type { Account, ClientBudget } from '@flotilla/base';
import { Encoded, type Method, type Paced } from '@flotilla/wire';
import type { JsonCodec } from '@flotilla/wire/json';
import type { Exchange, Reply } from './exchange.ts';

export interface JsonWriterOptions {
  readonly method: Method;
  readonly json: JsonCodec;
  readonly budget: ClientBudget;
}

/** An amount of unread output that is not worth counting. */
const smallBytes = 16 * 1024;

export class JsonWriter {
  readonly #exchange: Exchange;
  readonly #reply: Reply;
  readonly #options: JsonWriterOptions;
  #account: Account | undefined;
  #writtenBytes = 0;

  constructor(exchange: Exchange, options: JsonWriterOptions) {
    this.#exchange = exchange;
    this.#reply = exchange.reply;
    this.#options = options;
  }

  toJson(response: object): string {
    const { method, json } = this.#options;
    const bytes: Uint8Array = response instanceof Encoded ? response.bytes : method.response.encode(response);
    return json.transcoder(bytes.length).write(bytes);
  }

  /** Writes one JSON value of a stream, or its end. If it returns false, wait for {@link drained}. */
  line(text: string): boolean {
    const hasSpace = this.#reply.line(text);
    this.#count(text);
    return hasSpace;
  }

  /** Writes `prefix` and a paced response. The caller must then end the line or the reply. */
  writePaced(response: Paced, prefix = ''): Promise<void> {
    const transcoder = this.#options.json.transcoder(response.length);
    let start = prefix;
    const write = (piece: Uint8Array): boolean => {
      const text = start + transcoder.write(piece);
      start = '';
      this.#reply.part(text);
      this.#count(text);
      // Converting a piece takes a while, so the producer always waits.
      return false;
    };
    return response.send({ write, drained: () => this.drained() });
  }

  async drained(): Promise<void> {
    await this.#reply.drained();
    this.#account?.set(0);
  }

  end(text: string): void {
    this.#reply.end(text);
    this.#count(text);
  }

  #count({ length }: string): void {
    const { bufferedBytes } = this.#reply;
    this.#writtenBytes += length;
    if (bufferedBytes <= smallBytes || this.#exchange.signal.aborted) return this.#account?.set(0);
    (this.#account ??= this.#openAccount()).set(bufferedBytes);
  }

  #openAccount(): Account {
    const reply = this.#reply;
    const evict = (): void => {
      account.set(0);
      reply.destroy();
    };
    const account = this.#options.budget.open({
      transferredBytes: () => this.#writtenBytes - reply.bufferedBytes,
      evict,
    });
    this.#exchange.signal.addEventListener('abort', () => account.set(0), { once: true });
    return account;
  }
}
