/**
 * Parses the compact text format in which the default roles are written. An unindented line names a role, and the
 * indented lines below it are its rules. A rule lists verbs, API groups, resources and, optionally, resource names. A
 * non-resource rule lists verbs and paths. A long rule continues on the next line, indented by four spaces.
 *
 *     system:kube-dns                                a role
 *       list,watch core endpoints,services           two verbs on two resources of the core group
 *       get /healthz                                 a non-resource path
 *     view -> edit                                   a role whose rules aggregate to the role `edit`
 *
 * `read` is short for get, list and watch. `write` is short for create, update, patch, delete and deletecollection.
 * `all` is short for both.
 */
import type { rbacV1 } from '@flotilla/api';

export interface RoleRow {
  readonly name: string;
  readonly rules: readonly rbacV1.PolicyRule[];
  /** The role that these rules aggregate to, if any. */
  readonly gatheredBy: string | undefined;
}

const read = ['get', 'list', 'watch'];
const write = ['create', 'delete', 'deletecollection', 'patch', 'update'];
const verbAliases: Readonly<Record<string, readonly string[]>> = { read, write, all: [...read, ...write] };

export function roleTable(text: string): readonly RoleRow[] {
  const rows: RoleRow[] = [];
  let rules: rbacV1.PolicyRule[] = [];
  for (const line of text.trim().replaceAll('\n    ', '').split('\n')) {
    if (line.startsWith(' ')) {
      rules.push(ruleOf(line.trim()));
      continue;
    }
    const [name = '', gatheredBy] = line.split(' -> ');
    rules = [];
    rows.push({ name, rules, gatheredBy });
  }
  return rows;
}

function ruleOf(line: string): rbacV1.PolicyRule {
  const [verbs = [], second = [], resources, resourceNames] = line.split(' ').map((cell) => cell.split(','));
  const spelt = verbs.flatMap((verb) => verbAliases[verb] ?? [verb]);
  if (!resources) return { verbs: spelt, nonResourceURLs: second };
  return {
    verbs: spelt,
    apiGroups: second.map((group) => (group === 'core' ? '' : group)),
    resources,
    ...(resourceNames && { resourceNames }),
  };
}
