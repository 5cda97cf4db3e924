/** Lets a parent and its child process call each other's functions over their IPC channel. */
import { deserialize, serialize } from 'node:v8';
import { errorMessageOf } from '../errors.ts';
import { isRecord } from '../is-record.ts';

/** Functions whose argument and result survive a structured clone. */
type Functions = Readonly<Record<string, (argument: never) => unknown>>;

export interface ProcessCalls<Remote extends Functions> {
  /** Calls a function of the other process. Rejects with its error's message, or when the channel is closed. */
  call<Name extends keyof Remote & string>(
    name: Name,
    argument: Parameters<Remote[Name]>[0],
  ): Promise<Awaited<ReturnType<Remote[Name]>>>;
  /** Handles a message of the other process. Messages of other protocols are ignored. */
  receive(message: unknown): void;
  close(): void;
}

/** @param own the functions that the other process may call */
export function createProcessCalls<Remote extends Functions>(
  send: (message: object) => void,
  own: Functions,
): ProcessCalls<Remote> {
  const unanswered = new Map<number, { resolve(result: never): void; reject(error: Error): void }>();
  let nextCall = 0;
  let isClosed = false;
  const encode = (value: unknown): string => serialize(value).toString('base64');
  // The cast is safe because both processes run the same program.
  const decode = (text: unknown): never => deserialize(Buffer.from(String(text), 'base64')) as never;
  const answer = async ({ call, name, value }: Readonly<Record<string, unknown>>): Promise<void> => {
    try {
      send({ type: 'result', call, value: encode(await own[String(name)]?.(decode(value))) });
    } catch (error) {
      send({ type: 'result', call, error: errorMessageOf(error) });
    }
  };
  const closedError = (): Error => new Error('the other process has exited');
  return {
    call: (name, argument) =>
      new Promise((resolve, reject) => {
        if (isClosed) return reject(closedError());
        unanswered.set(nextCall, { resolve, reject });
        send({ type: 'call', call: nextCall++, name, value: encode(argument) });
      }),
    receive(message) {
      if (!isRecord(message)) return;
      if (message['type'] === 'call') return void answer(message);
      if (message['type'] !== 'result') return;
      const { call, value, error } = message;
      const caller = unanswered.get(Number(call));
      unanswered.delete(Number(call));
      if (typeof error === 'string') caller?.reject(new Error(error));
      else caller?.resolve(decode(value));
    },
    close() {
      isClosed = true;
      for (const { reject } of unanswered.values()) reject(closedError());
      unanswered.clear();
    },
  };
}
