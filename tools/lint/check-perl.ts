/** A script that `make check` runs to apply `perl-rules.ts` to the packages, and to keep their Perl in one folder. */
import { readFileSync, readdirSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { pathToFileURL } from 'node:url';
import { readScript } from '@flotilla/base/child-process';
import { type PerlScript, perlProgram } from '@flotilla/linux';
import { workspaces } from '#support/workspaces.js';
import { findPerlProblems, hasInlinePerl } from './perl-rules.ts';

const perlFolder = `${workspaces.get('linux')}/src/perl`;
const wrapper = `${workspaces.get('base')}/src/child-process/close-and-exec.pl`;

function findProblems(file: string): readonly string[] {
  const misplaced = [`Perl belongs in a file in ${perlFolder}`];
  if (!file.endsWith('.pl')) return hasInlinePerl(readFileSync(file, 'utf8')) ? misplaced : [];
  if (file === wrapper) return findPerlProblems(readScript(pathToFileURL(file)));
  if (dirname(file) !== perlFolder) return misplaced;
  const name = basename(file, '.pl') as PerlScript;
  if (perlProgram(name) === '') return ['programs.ts does not list it'];
  const program = name.startsWith('init-') ? perlProgram('init-process', name) : perlProgram(name);
  return findPerlProblems(program, { mayLoadModules: name === 'transparent-sockets' });
}

const problems = [...workspaces.values()]
  .flatMap((directory) =>
    readdirSync(`${directory}/src`, { recursive: true, encoding: 'utf8' }).map((path) => `${directory}/src/${path}`),
  )
  .filter((file) => /\.(pl|sh|cjs|ts)$/.test(file))
  .flatMap((file) => findProblems(file).map((problem) => `${file}: ${problem}\n`));
process.stderr.write(problems.join(''));
if (problems.length > 0) process.exitCode = 1;
