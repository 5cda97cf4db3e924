/** The RBAC authorizer. */
import type { AuthorizationMode, Decision } from './authorizer.ts';
import { type Rule, ruleAllows } from './rules.ts';
import { type Grant, type RoleIndex, roleKinds } from './role-index.ts';

export function rbacMode(roleIndex: RoleIndex): AuthorizationMode {
  return {
    kinds: roleKinds,
    decide(user, attributes): Decision {
      let granted: Grant | undefined;
      const absent = new Set<string>();
      roleIndex.visit(user, attributes.type === 'resource' ? attributes.namespace : '', (rules, grant) => {
        if (!rules) absent.add(absentRole(grant));
        else if (rules.some((rule) => ruleAllows(rule, attributes))) granted = grant;
        return granted !== undefined;
      });
      if (granted) return allowedBy(granted);
      return { verdict: 'unknown', reason: absent.size === 0 ? '' : `RBAC: ${listed([...absent])}` };
    },
    rulesFor(user, namespace) {
      const rules: Rule[] = [];
      const absent = new Set<string>();
      roleIndex.visit(user, namespace, (found, grant) => {
        if (found) rules.push(...found);
        else absent.add(absentRole(grant));
        return false;
      });
      return { rules, problems: [...absent] };
    },
  };
}

/**
 * Caches the "allowed" decision of each grant, because formatting its reason takes longer than evaluating the rules.
 */
const decisions = new WeakMap<Grant, Decision>();

function allowedBy(grant: Grant): Decision {
  let decision = decisions.get(grant);
  if (!decision)
    decisions.set(grant, (decision = { verdict: 'allowed', reason: `RBAC: allowed by ${describe(grant)}` }));
  return decision;
}

function absentRole({ binding: { roleRef } }: Grant): string {
  return `${roleRef.kind.toLowerCase()}.rbac.authorization.k8s.io ${JSON.stringify(roleRef.name)} not found`;
}

function listed(problems: readonly string[]): string {
  return problems.length === 1 ? (problems[0] ?? '') : `[${problems.join(', ')}]`;
}

function describe({ binding, subject }: Grant): string {
  const { roleRef, metadata } = binding;
  const { namespace = '' } = metadata;
  const name = namespace === '' ? metadata.name : `${metadata.name}/${namespace}`;
  const kind = namespace === '' ? 'ClusterRoleBinding' : 'RoleBinding';
  const who = subject.kind === 'ServiceAccount' ? `${subject.name}/${subject.namespace || namespace}` : subject.name;
  return `${kind} ${JSON.stringify(name)} of ${roleRef.kind} ${JSON.stringify(roleRef.name)} to ${subject.kind} ${JSON.stringify(who)}`;
}
