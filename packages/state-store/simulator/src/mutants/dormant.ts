/**
 * Puts mutants into compiled code so that each sleeps until it is woken. One process then runs them all, one after the other: a process
 * for each would spend most of its time on loading and optimising the same code.
 *
 * The function that holds a mutant's place gets a second body ahead of its own:
 *
 *     function majority(count) { if (globalThis.awakeMutant === "half is enough") { { return count / 2; } return; }
 *       return Math.floor(count / 2) + 1;
 *     }
 */
import { type Node, parse } from 'acorn';
import { simple } from 'acorn-walk';
import type { Mutant } from './mutants.ts';

const awake = 'awakeMutant';

/** Wakes the mutant of that name, and puts all others to sleep. */
export function activateMutant(name: string | undefined): void {
  Reflect.set(globalThis, awake, name);
}

/** @param mutants those of the file that has this source. One without a place in it is left out. */
export function withDormant(source: string, mutants: readonly Mutant[]): string {
  const insertions = mutants.flatMap((mutant) => {
    const body = bodyAround(source, mutant);
    if (!body) return [];
    const mutated = source.slice(body.start, body.end).replace(mutant.find, () => mutant.replace);
    const text = `if (globalThis.${awake} === ${JSON.stringify(mutant.name)}) { ${mutated} return; }`;
    return [{ at: body.start + 1, text }];
  });
  return insertions
    .sort((a, b) => b.at - a.at)
    .reduce((code, { at, text }) => code.slice(0, at) + text + code.slice(at), source);
}

/** The innermost body of a function, with its braces, that holds the mutant's place. Undefined unless the place occurs exactly once. */
export function bodyAround(source: string, { find }: Mutant): Node | undefined {
  const start = source.indexOf(find);
  if (start < 0 || start !== source.lastIndexOf(find)) return undefined;
  let innermost: Node | undefined;
  // The walk tells of inner functions first.
  simple(parse(source, { ecmaVersion: 'latest', sourceType: 'module' }), {
    Function({ body }) {
      if (body.type === 'BlockStatement' && body.start < start && start + find.length < body.end) innermost ??= body;
    },
  });
  return innermost;
}
