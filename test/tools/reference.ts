/**
 * `make docs`: generates the reference of the package's entry points with TypeDoc, from the declarations that the package ships.
 * It fails if a public signature uses a type that is not exported.
 *
 *   node dist-test/tools/reference.js [DIRECTORY]    Without a directory it only checks.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { programPath, toolSources } from './programs.ts';

const repository = resolve(toolSources, '../..');
const { exports } = JSON.parse(readFileSync(join(repository, 'package.json'), 'utf8')) as {
  readonly exports: Readonly<Record<string, string | { readonly types: string }>>;
};
const entryPoints = Object.values(exports).flatMap((entry) =>
  typeof entry === 'string' ? [] : join(repository, entry.types),
);
const [output] = process.argv.slice(2);

const typedocOptions = {
  name: 'Flotilla',
  entryPoints,
  readme: 'none',
  disableSources: true,
  excludeInternal: true,
  // Members that are inherited from Error and the like.
  excludeExternals: true,
  externalPattern: ['**/node_modules/{@types,typescript}/**', '**/types/libraries/**'],
  // The package exports these types of json-schema-to-ts, and that library documents them.
  intentionallyNotExported: ['FromSchema', 'JSONSchema'],
  // The test of the packed package compiles the declarations.
  skipErrorChecking: true,
  validation: { notExported: true, invalidLink: true },
  treatWarningsAsErrors: true,
  ...(output === undefined ? { emit: 'none' } : { out: resolve(output) }),
};
const compilerOptions = {
  module: 'nodenext',
  strict: true,
  types: ['node'],
  typeRoots: [join(repository, 'node_modules/@types')],
};

const directory = mkdtempSync(join(tmpdir(), 'flotilla-reference-'));
try {
  const project = join(directory, 'tsconfig.json');
  writeFileSync(project, JSON.stringify({ compilerOptions, files: entryPoints, typedocOptions }));
  const typedoc = join(programPath('package-tools'), 'node_modules/typedoc/bin/typedoc');
  const { status } = spawnSync(process.execPath, [typedoc, '--tsconfig', project], {
    cwd: directory,
    stdio: 'inherit',
  });
  process.exitCode = status ?? 1;
} finally {
  rmSync(directory, { recursive: true });
}
