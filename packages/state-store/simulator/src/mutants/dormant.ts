/**
 * Inserts mutants into compiled code in a dormant form, so that each mutant has an effect only while it is activated.
 * One process can then test all mutants in turn. A separate process per mutant would spend most of its time loading and
 * optimizing the same code.
 *
 * The function that contains the mutated code gets a mutated copy of its body, ahead of the original:
 *
 *     function majority(count) { if (globalThis.awakeMutant === "half is enough") { { return count / 2; } return; }
 *       return Math.floor(count / 2) + 1;
 *     }
 */
import { type Node, parse } from 'acorn';
import { simple } from 'acorn-walk';
import type { Mutant } from './mutants.ts';

const awake = 'awakeMutant';

/** Activates the named mutant and deactivates all others. */
export function activateMutant(name: string | undefined): void {
  Reflect.set(globalThis, awake, name);
}

/**
 * Returns `source` with the mutants (deliberate bugs) inserted. Each mutant's code runs only while that mutant is
 * activated.
 * @param mutants the mutants for this source file. A mutant whose code is not found in the source is skipped.
 */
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

/**
 * Returns the innermost function body, including its braces, that contains the mutant's `find` text. Returns undefined
 * unless that text occurs exactly once.
 */
export function bodyAround(source: string, { find }: Mutant): Node | undefined {
  const start = source.indexOf(find);
  if (start < 0 || start !== source.lastIndexOf(find)) return undefined;
  let innermost: Node | undefined;
  // The walker visits inner functions first, so the first match is the innermost.
  simple(parse(source, { ecmaVersion: 'latest', sourceType: 'module' }), {
    Function({ body }) {
      if (body.type === 'BlockStatement' && body.start < start && start + find.length < body.end) innermost ??= body;
    },
  });
  return innermost;
}
