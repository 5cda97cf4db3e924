/**
 * Writes the responses of a streaming call as lines of JSON: `{"result": …}` for each message, and a final
 * `{"error": …}` if the call fails.
 */
import type { Paced, ResponseSink } from '@flotilla/wire';
import type { Exchange } from './exchange.ts';
import { toErrorBody, errorToHttpStatus } from './http-status.ts';
import type { JsonWriter } from './json-writer.ts';

export interface LineSinkOptions {
  readonly writer: JsonWriter;
  readonly onSent: () => void;
  /** Called once when the call ends, either because the handler finished or because the client disconnected. */
  readonly onEnd: (error: Error | undefined) => void;
}

export class LineSink implements ResponseSink<unknown> {
  readonly #exchange: Exchange;
  readonly #options: LineSinkOptions;
  #isOver = false;

  constructor(exchange: Exchange, options: LineSinkOptions) {
    this.#exchange = exchange;
    this.#options = options;
    const gone = (): void => this.#over(undefined);
    if (exchange.signal.aborted) queueMicrotask(gone);
    else exchange.signal.addEventListener('abort', gone, { once: true });
  }

  write(message: unknown): boolean {
    if (this.#isOver) return true;
    this.#begin(200);
    const { writer, onSent } = this.#options;
    onSent();
    return writer.line(`{"result":${writer.toJson(message as object)}}`);
  }

  async writePaced(response: Paced): Promise<void> {
    const { writer, onSent } = this.#options;
    this.#begin(200);
    onSent();
    try {
      await writer.writePaced(response, '{"result":');
    } catch (error) {
      // No error can follow half a line.
      this.#exchange.reply.destroy();
      throw error;
    }
    writer.line('}');
  }

  drained(): Promise<void> {
    return this.#isOver ? Promise.resolve() : this.#options.writer.drained();
  }

  end(error?: Error): void {
    if (this.#isOver) return;
    const { reply } = this.#exchange;
    this.#begin(error === undefined ? 200 : errorToHttpStatus(error));
    if (error !== undefined) reply.line(JSON.stringify({ error: toErrorBody(error) }));
    reply.end();
    this.#over(error);
  }

  #begin(status: number): void {
    const { reply } = this.#exchange;
    if (!reply.begun) reply.begin(status);
  }

  #over(error: Error | undefined): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#options.onEnd(error);
  }
}
