/** Tests the Kubernetes-specific parts of CEL: the network extension, cost estimates, and field names in requests. */
import { accessReviewScope, authorizerType, authorizerValue, conditionScope, scopeWith } from '@flotilla/api';
import { compileExpression } from '@flotilla/cel';
import { failingCases, readCaseLines, program } from '@flotilla/cel/test/support/conformance';
import t from 'tap';

void t.test("CEL evaluates the conformance cases of cel-spec's network extension as specified", (t) => {
  t.strictSame(failingCases(new URL('../test/expression-conformance.txt', import.meta.url), scopeWith(new Map())), []);
  t.end();
});

// The expected estimates come from the tests of Kubernetes (apiserver, pkg/cel/library). The actual cost can be lower
// than the estimate, because constant subexpressions are evaluated in advance.
void t.test('the estimated and actual costs of CEL expressions match those of Kubernetes', (t) => {
  const authorizer = authorizerValue(() => ({ isAllowed: true, reason: '', error: '' }));
  const withAuthorizer = scopeWith(new Map([['authorizer', authorizerType]]));
  const lines = readCaseLines(new URL('../test/expression-costs.txt', import.meta.url));
  const reckoned = lines.map((line) => {
    const source = line.replace(/^\S+ \S+ /u, '');
    const compiled = program(compileExpression(source, withAuthorizer));
    const { min, max } = compiled.estimate({ max: 0 });
    return `${min === max ? min : `${min}-${max}`} ${compiled.evaluate(() => authorizer).cost} ${source}`;
  });
  t.strictSame(reckoned, lines);
  t.end();
});

void t.test(
  'CEL expressions can use request fields named like reserved words, such as namespace, without escaping',
  (t) => {
    for (const [source, within] of [
      ['request.namespace == namespaceObject.metadata.namespace', conditionScope],
      ['namespaceObject.status.conditions.exists(one, one.reason == request.namespace)', conditionScope],
      ['request.resourceAttributes.namespace == "kube-system"', accessReviewScope],
    ] as const) {
      t.doesNotThrow(() => program(compileExpression(source, within)), source);
    }
    t.end();
  },
);
