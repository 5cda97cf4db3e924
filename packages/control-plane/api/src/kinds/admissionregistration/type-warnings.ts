/**
 * Type-checks the validations of a ValidatingAdmissionPolicy against the kinds that the policy matches. The result is
 * only advice for the policy's author, because admission evaluates every expression on untyped objects regardless.
 */
import { type CelType, compileExpression, isProgram, types } from '@flotilla/cel';
import { policyScope } from '../../expressions/admission.ts';
import { typeOfSchema } from '../../expressions/model-type.ts';
import type { Kind } from '../../kind.ts';
import type { ExpressionWarning, ValidatingAdmissionPolicy } from '../../object.ts';

type Spec = ValidatingAdmissionPolicy['spec'];

/** The maximum number of kinds that one policy is type-checked against, the same as in Kubernetes. */
const kindsMax = 10;

const nameOf = ({ group, version, kind }: Kind): string => `${group}/${version}, Kind=${kind}`;
const typeOf = (kind: Kind | undefined): CelType => (kind ? typeOfSchema(kind.model, kind.kind) : types.dyn);

/**
 * Returns the served kinds that the policy's rules match explicitly by group, version and resource. Wildcards and
 * subresources are ignored.
 */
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
