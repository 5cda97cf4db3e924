/** Checks the declarations of labels and annotations against each other, the imports and the default roles. */
import { builtinKinds } from '@flotilla/api';
import t from 'tap';
import { clusterRoles } from '../../packages/control-plane/apiserver/dist/authorization/bootstrap/cluster-roles.js';
import { parseDeclarations, readSources } from './metadata-keys.ts';

const sources = readSources();
const declarations = sources.flatMap(parseDeclarations);

t.test('each label and annotation is declared once', async (t) => {
  const keys = declarations.map(({ key }) => key);
  t.ok(keys.includes('flotilla.dev/lan'));
  t.strictSame(
    keys.filter((key, index) => keys.indexOf(key) !== index),
    [],
  );
});

t.test('a package imports no label or annotation from any package but api', async (t) => {
  const imported = sources
    .flatMap(({ text }) => [...text.matchAll(/\{([\w\s,]*)\} from '@flotilla\/([\w-]+)/g)])
    .flatMap(([, names = '', from]) => names.split(/\W+/).map((name) => `${from} ${name}`));
  const shared = declarations.filter(({ packageName, constant }) => imported.includes(`${packageName} ${constant}`));
  t.strictSame([...new Set(shared.map(({ packageName }) => packageName))], ['api']);
});

/** The add-ons install these kinds at run time, and extend the role `edit` only for StackServices. */
const writersOfCustomKinds: Readonly<Record<string, string>> = {
  StackService: 'tenant',
  Base: 'administrator',
  ClusterRegistrationRequest: 'administrator',
  Description: 'administrator',
  HelmRelease: 'administrator',
  ManagedCluster: 'administrator',
};

function findWriter(kind: string, namespace: string | undefined): string | undefined {
  if (kind === 'any') return 'tenant';
  const type = builtinKinds.kinds.find((one) => one.kind === kind);
  if (!type) return writersOfCustomKinds[kind];
  const mayWrite = (role: string): boolean =>
    clusterRoles
      .flatMap(({ name, rules }) => (name === role ? rules : []))
      .filter(({ verbs }) => verbs.some((verb) => ['create', 'update', 'patch'].includes(verb)))
      .some(({ resources = [] }) => resources.includes(type.plural) || resources.includes(`${type.plural}/status`));
  if (namespace === undefined && mayWrite('system:aggregate-to-edit')) return 'tenant';
  // NodeRestriction keeps nodes from the Leases of all other namespaces.
  return mayWrite('system:node') && (kind !== 'Lease' || namespace === 'kube-node-lease') ? 'node' : 'administrator';
}

t.test(
  'the declared writer of a key is the least trusted party whose default role can write its objects',
  async (t) => {
    for (const { key, kinds, namespace, writer } of declarations) {
      const allowed = kinds.map((kind) => findWriter(kind, namespace));
      t.equal(
        writer,
        ['tenant', 'node', 'administrator'].find((one) => allowed.includes(one)),
        key,
      );
    }
  },
);
