/**
 * Imports user-supplied modules. A script that is loaded from V8's code cache cannot use `import()`. The program's
 * entry file is never cached, so it registers its own `import()` through `lendImport` for the rest of the code to use.
 */
type Import = (url: string) => Promise<unknown>;

const lent = Symbol.for('flotilla.import');

export function lendImport(load: Import): void {
  Reflect.set(globalThis, lent, load);
}

/**
 * Dynamically imports a module.
 * @param url the module's `file:` URL
 */
export function importModule(url: string): Promise<unknown> {
  const load = Reflect.get(globalThis, lent) as Import | undefined;
  return load ? load(url) : import(url);
}
