/** The fixture of a unit test: a manual clock, a temporary directory, recorded Events, and spies. */
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { EventDraft } from '@flotilla/api-client';
import { createManualClock, createTaskGroup, silentLogger } from '@flotilla/base';
import type { Test } from 'tap';

interface Call {
  readonly name: string;
  readonly args: readonly unknown[];
  readonly atMs: number;
}

export class Fixture {
  readonly clock = createManualClock();
  readonly group = createTaskGroup();
  readonly signal = this.group.signal;
  readonly #events: EventDraft[] = [];
  readonly #interceptions = new Map<string, () => Promise<unknown>>();
  #calls: Call[] = [];
  #directory: string | undefined;

  /** The options that most parts of the kubelet take. */
  readonly context = {
    nodeName: 'node-1',
    clock: this.clock,
    group: this.group,
    signal: this.signal,
    logger: silentLogger,
    record: (event: EventDraft) => void this.#events.push(event),
    recordEvent: (_pod: unknown, event: EventDraft) => void this.#events.push(event),
  };

  constructor(t: Test) {
    t.teardown(async () => {
      await this.group.close();
      if (this.#directory !== undefined) this.remove('');
    });
  }

  /** Returns the recorded Events, and forgets them. */
  takeEvents(): EventDraft[] {
    return this.#events.splice(0);
  }

  /** Returns the recorded calls of the named spies, or of all spies, and forgets those calls. */
  takeCalls(...names: readonly string[]): Call[] {
    const taken = this.#calls.filter(({ name }) => names.length === 0 || names.includes(name));
    this.#calls = this.#calls.filter((one) => !taken.includes(one));
    return taken;
  }

  takeCallNames(...names: readonly string[]): string[] {
    return this.takeCalls(...names).map(({ name }) => name);
  }

  /** Returns a function whose calls are recorded, and that `failNext` and `holdNext` can intercept. */
  spy<A extends unknown[]>(name: string, answer: (...args: A) => unknown = async () => undefined) {
    return (...args: A): unknown => {
      this.#calls.push({ name, args, atMs: this.clock.monotonicMs() });
      return this.stub(name, answer)(...args);
    };
  }

  spies<const Name extends string>(...names: readonly Name[]) {
    return Object.fromEntries(names.map((name) => [name, this.spy(name)])) as Record<NoInfer<Name>, () => unknown>;
  }

  /** Returns a function that can be intercepted like a spy, but whose calls are not recorded. */
  stub<A extends unknown[]>(name: string, answer: (...args: A) => unknown) {
    return (...args: A): unknown => {
      const intercept = this.#interceptions.get(name);
      this.#interceptions.delete(name);
      return intercept ? intercept().then(() => answer(...args)) : answer(...args);
    };
  }

  failNext(name: string, error = new Error('it broke')): void {
    this.#interceptions.set(name, () => Promise.reject(error));
  }

  /** Makes the next call of a spy or stub take this long. */
  holdNext(name: string, ms: number): void {
    this.#interceptions.set(name, () => new Promise<void>((resolve) => void this.clock.after(ms, resolve)));
  }

  /** Advances the clock by `ms`, and returns the milliseconds after which `work` has resolved or rejected. */
  async durationOf(work: Promise<unknown>, ms: number): Promise<number> {
    const startMs = this.clock.monotonicMs();
    const elapsed = () => this.clock.monotonicMs() - startMs;
    const [durationMs] = await Promise.all([work.then(elapsed, elapsed), this.clock.advance(ms)]);
    return durationMs;
  }

  /** Returns a path in the temporary directory. */
  path(name = ''): string {
    this.#directory ??= realpathSync(mkdtempSync(join(tmpdir(), 'kubelet-')));
    return join(this.#directory, name);
  }

  /** Writes a file into the temporary directory, and returns its path. */
  write(name: string, content: string | Buffer = ''): string {
    mkdirSync(dirname(this.path(name)), { recursive: true });
    writeFileSync(this.path(name), content);
    return this.path(name);
  }

  remove(name: string): void {
    rmSync(this.path(name), { recursive: true });
  }
}
