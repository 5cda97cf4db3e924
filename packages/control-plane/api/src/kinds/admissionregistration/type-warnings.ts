/**
 * Checks the validations of a policy against the types of the kinds that the policy matches. The result is advice for the policy's author:
 * admission runs every expression on untyped objects, whatever is found here.
 */
import { type CelType, compileExpression, isProgram, types } from '@flotilla/cel';
import { policyScope } from '../../expressions/admission.ts';
import { typeOfSchema } from '../../expressions/model-type.ts';
import type { Kind } from '../../kind.ts';
import type { ExpressionWarning, ValidatingAdmissionPolicy } from '../../object.ts';

type Spec = ValidatingAdmissionPolicy['spec'];

/** As in Kubernetes, a policy is checked against this many kinds at most. */
const kindsMax = 10;

const nameOf = ({ group, version, kind }: Kind): string => `${group}/${version}, Kind=${kind}`;
const typeOf = (kind: Kind | undefined): CelType => (kind ? typeOfSchema(kind.model, kind.kind) : types.dyn);

/** The kinds that the rules name in full. Wildcards and subresources name no kind. */
function namedKinds({ matchConstraints }: Spec, served: readonly Kind[]): readonly Kind[] {
  const rules = matchConstraints?.resourceRules ?? [];
  const isNamed = ({ group, version, plural }: Kind): boolean =>
    rules.some(
      ({ apiGroups = [], apiVersions = [], resources = [] }) =>
        apiGroups.includes(group) && apiVersions.includes(version) && resources.includes(plural),
    );
  return served
    .filter(isNamed)
    .sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1))
    .slice(0, kindsMax);
}

/**
 * Type-checks a policy.
 * @returns Kubernetes' warning for each expression that does not compile against a matched kind.
 */
export function typeWarnings(spec: Spec, served: readonly Kind[]): readonly ExpressionWarning[] {
  const { paramKind, validations = [] } = spec;
  const params = typeOf(
    served.find(({ apiVersion, kind }) => apiVersion === paramKind?.apiVersion && kind === paramKind.kind),
  );
  const checks = namedKinds(spec, served).map((kind) => ({
    kind,
    scope: policyScope(spec, { object: typeOf(kind), params }).scope,
  }));
  const problemsOf = (source: string): readonly string[] =>
    checks.flatMap(({ kind, scope }) => {
      const compiled = compileExpression(source, scope);
      return isProgram(compiled) ? [] : [`${nameOf(kind)}: ${compiled.problem.replace('compilation failed: ', '')}\n`];
    });
  return validations.flatMap((validation, index) =>
    (['expression', 'messageExpression'] as const).flatMap((field) => {
      const source = validation[field] ?? '';
      const warning = source === '' ? '' : problemsOf(source).join('\n');
      return warning === '' ? [] : [{ fieldRef: `spec.validations[${index}].${field}`, warning }];
    }),
  );
}
