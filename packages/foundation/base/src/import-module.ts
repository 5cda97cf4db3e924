/**
 * Imports a user-supplied module. Scripts loaded from V8's code cache cannot use `import()`, so the program's entry
 * file, which is never cached, provides its own.
 */
type Import = (url: string) => Promise<unknown>;

const lent = Symbol.for('flotilla.import');

export function lendImport(load: Import): void {
  Reflect.set(globalThis, lent, load);
}

/** @param url `file:///…` */
export function importModule(url: string): Promise<unknown> {
  const load = Reflect.get(globalThis, lent) as Import | undefined;
  return load ? load(url) : import(url);
}
