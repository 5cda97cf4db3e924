/**
 * Runs files of conformance cases from cel-spec (tests/simple/testdata). Each line has the form `SOURCE => EXPECTED`,
 * where an expected result of `!` means an error.
 */
import { readFileSync } from 'node:fs';
import { type Compiled, type Program, type Scope, compileExpression, isProgram } from '@flotilla/cel';

export const readCaseLines = (file: URL): readonly string[] =>
  readFileSync(file, 'utf8')
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('# '));

export function program(compiled: Compiled): Program {
  if (!isProgram(compiled)) throw new Error(compiled.problem);
  return compiled;
}

export function evaluateCase(source: string, scope: Scope): unknown {
  return program(compileExpression(source, scope)).evaluate(() => undefined).value;
}

function fails(source: string, scope: Scope): boolean {
  const compiled = compileExpression(source, scope);
  if (!isProgram(compiled)) return true;
  const { value } = compiled.evaluate(() => undefined);
  return typeof value === 'object' && value !== null && 'kind' in value && value.kind === 'failure';
}

export function failingCases(file: URL, scope: Scope): readonly string[] {
  return readCaseLines(file).filter((line) => {
    const [source = '', expected = 'true'] = line.split(' => ');
    if (expected === '!') return !fails(source, scope);
    return evaluateCase(`dyn(${source}) == dyn(${expected}) && type(${source}) == type(${expected})`, scope) !== true;
  });
}
