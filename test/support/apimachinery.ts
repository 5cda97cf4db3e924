/**
 * A client for a helper program, `apimachinery/main.go`, that exposes the Go packages that kube-apiserver is built
 * from. Tests use it as the reference for correct behavior. Example:
 *
 *     const machinery = startApimachinery(t);
 *     await machinery.ask('quantity', { text: '0.5Gi' });   // { text: '512Mi', … }
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Test } from 'tap';
import { programPath } from './programs.ts';

type Json = Readonly<Record<string, unknown>>;

interface KindName {
  readonly apiVersion: string;
  readonly kind: string;
}

interface Write {
  /** The currently stored object. Omit it if the write creates the object. */
  readonly live?: unknown;
  /** The complete object of an update, or the fields that a server-side apply specifies. */
  readonly object: unknown;
  readonly manager: string;
  readonly force?: boolean;
  readonly subresource?: string;
  /** The field paths that this kind of write ignores, such as `['status']`. */
  readonly resetFields?: readonly (readonly string[])[];
}

interface Quantity {
  readonly text: string;
  readonly format: 'DecimalSI' | 'BinarySI' | 'DecimalExponent';
  /** The value in whole units, rounded up, as a decimal string. `millis` is the same in thousandths. */
  readonly units: string;
  readonly millis: string;
}

/** The methods of the helper program, each with the types of its parameters and result. */
interface Methods {
  quantity: (params: { readonly text: string }) => Quantity;
  combineQuantities: (params: { readonly a: string; readonly b: string }) => {
    readonly sum: string;
    readonly difference: string;
    readonly comparison: -1 | 0 | 1;
  };
  strategicMergePatch: (params: KindName & { readonly original: unknown; readonly patch: unknown }) => Json;
  /** Returns the strategic merge patch that a client would send after editing `original` into `modified`. */
  twoWayMergePatch: (params: KindName & { readonly original: unknown; readonly modified: unknown }) => Json;
  /**
   * Returns the patch that `kubectl apply` would send. `original` is the last applied configuration, `modified` is the
   * one being applied, and `current` is the live object.
   */
  threeWayMergePatch: (
    params: KindName & { readonly original: unknown; readonly modified: unknown; readonly current: unknown },
  ) => Json;
  /**
   * Encodes an object as protobuf. `bytes` is a complete request body in base64, including the magic prefix and the
   * envelope.
   */
  encodeProtobuf: (params: { readonly object: unknown }) => { readonly bytes: string };
  decodeProtobuf: (params: { readonly bytes: string }) => Json;
  /** Performs a server-side apply, and returns the resulting object with its managed fields. */
  apply: (params: Write) => Json;
  /** Performs a write that is not an apply, and returns the resulting object with its managed fields. */
  update: (params: Write) => Json;
}

/**
 * An error from the Go packages. It has their original message, and a Status if they returned one, for example for a
 * field manager conflict.
 */
export class Refusal extends Error {
  readonly status: Json | undefined;

  constructor(message: string, status: Json | undefined) {
    super(message);
    this.status = status;
  }
}

interface Response {
  readonly result?: unknown;
  readonly error?: { readonly message: string; readonly status?: Json };
}

interface Question {
  resolve(result: unknown): void;
  reject(error: Error): void;
}

export class Apimachinery {
  readonly #process: ChildProcess;
  readonly #questions: Question[] = [];
  #ended: Error | undefined;

  constructor() {
    const child = spawn(programPath('apimachinery'), { stdio: ['pipe', 'pipe', 'inherit'] });
    this.#process = child;
    createInterface({ input: child.stdout }).on('line', (line) => this.#settle(JSON.parse(line) as Response));
    child.on('error', (error) => this.#end(error));
    child.stdin.on('error', (error) => this.#end(error));
    child.on('close', () => this.#end(new Error('apimachinery ended')));
  }

  /**
   * Calls a method of the helper program. Several calls may be in flight at once.
   * @throws {Refusal} if the Go packages return an error
   */
  ask<Name extends keyof Methods>(
    method: Name,
    params: Parameters<Methods[Name]>[0],
  ): Promise<ReturnType<Methods[Name]>> {
    return new Promise((resolve, reject) => {
      if (this.#ended) return reject(this.#ended);
      this.#questions.push({ resolve: (result) => resolve(result as ReturnType<Methods[Name]>), reject });
      this.#process.stdin?.write(`${JSON.stringify({ method, params })}\n`);
    });
  }

  close(): void {
    this.#process.stdin?.end();
  }

  #settle({ result, error }: Response): void {
    const question = this.#questions.shift();
    if (error) question?.reject(new Refusal(error.message, error.status));
    else question?.resolve(result);
  }

  #end(error: Error): void {
    this.#ended ??= error;
    for (const question of this.#questions.splice(0)) question.reject(error);
  }
}

/** Starts the helper program, and stops it when the test ends. */
export function startApimachinery(t: Test): Apimachinery {
  const machinery = new Apimachinery();
  t.teardown(() => machinery.close());
  return machinery;
}
