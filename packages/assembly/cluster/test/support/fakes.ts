/**
 * Lets a test run the module that wires a daemon together without the daemon's libraries, which would need root, fixed
 * ports or a cluster. tap's `mockImport` is not used, because its loader would stay in the process that tests share.
 */
import { readFileSync } from 'node:fs';
import { createManualClock } from '@flotilla/base';
import { createRecordingLogger } from '@flotilla/base/test/support/bench';
import type { Test } from 'tap';
import { type Daemon, daemonOptions } from '@flotilla/base/daemon';
import { componentContext } from './bench.ts';

/**
 * Imports a copy of the module at `path`, which is relative to `dist/`, in which `fakes` replace the named imports of the same names.
 * @throws ReferenceError if the module has no such import
 */
export async function importWithFakes<Module = Record<string, Daemon>>(path: string, fakes: object): Promise<Module> {
  const url = new URL(`../../dist/${path}`, import.meta.url);
  const locate = (name: string) =>
    JSON.stringify(name.startsWith('.') ? new URL(name, url) : import.meta.resolve(name));
  const source = readFileSync(url, 'utf8')
    .replace(/(?<=# sourceMappingURL=).*/, (name) => new URL(name, url).href)
    .replaceAll(/^import (\{[^}]*\}) from (\S+);/gm, 'let $1 = await import($2);')
    .replaceAll(/\bimport\(['"](.+?)['"]\)/g, (_, name: string) => `import(${locate(name)})`);
  const copy = `${source}\nexport const replace = (fakes) => ({ ${Object.keys(fakes).join()} } = fakes);\n//# sourceURL=${path}`;
  const module = (await import(`data:text/javascript;base64,${Buffer.from(copy).toString('base64')}`)) as Module & {
    replace(fakes: object): void;
  };
  module.replace(fakes);
  return module;
}

type Fields = Readonly<Record<string, unknown>>;

/** Creates fakes that record their arguments, and the order in which they are closed. */
export function createRecorder() {
  const [calls, closed] = [new Map<string, unknown[]>(), [] as string[]];
  const [logger, clock] = [createRecordingLogger(), createManualClock()];
  const record =
    <T>(name: string, result?: T) =>
    (...args: unknown[]) => {
      calls.set(name, args);
      return result;
    };
  const closable = (name: string, more: object = {}) => ({ close: async () => void closed.push(name), ...more });
  const options = (name: string) => (calls.get(name)?.[0] ?? {}) as Fields;
  return {
    calls,
    closed,
    logger,
    clock,
    record,
    closable,
    /** Returns the first argument of the last call of a fake. */
    options,
    /** Fakes a function that returns a part with `close`. */
    opens: (name: string, more?: object) => record(name, closable(name, more)),
    /** Fakes a function that resolves to a part with `close`. */
    starts: (name: string, more?: object) => record(name, Promise.resolve(closable(name, more))),
    /** Calls a function that a fake got as an option. */
    invoke: (name: string, option: string, ...args: unknown[]) =>
      (options(name)[option] as (...args: unknown[]) => unknown)(...args),
    /** Starts a daemon with the flags in `line`. */
    start(daemon: Daemon | undefined, line: string, env = {}) {
      if (!daemon) throw new Error('the module has no such daemon');
      const argv = line.split(/\s+(?=--)/).filter(Boolean);
      return daemon.start(
        daemonOptions(daemon, { argv }, {}),
        componentContext(undefined, { env, clock, logger: () => logger }),
      );
    },
  };
}

export const refuse = (): Promise<never> => Promise.reject(new Error('refused'));

/** Compares the fields that `expected` names. Unlike `t.hasStrict`, it allows nothing extra within these fields. */
export function hasFields(t: Test, actual: object, expected: Fields): void {
  t.strictSame(Object.fromEntries(Object.keys(expected).map((key) => [key, (actual as Fields)[key]])), expected);
}
