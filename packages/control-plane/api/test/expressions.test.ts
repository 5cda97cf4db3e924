import { accessReviewScope, authorizerType, authorizerValue, conditionScope, scopeWith } from '@flotilla/api';
import { compileExpression } from '@flotilla/cel';
import { failingCases, readCaseLines, program } from '@flotilla/cel/test/support/conformance';
import t from 'tap';

void t.test("the cases of cel-spec's network extension evaluate as specified", (t) => {
  t.strictSame(failingCases(new URL('../test/expression-conformance.txt', import.meta.url), scopeWith(new Map())), []);
  t.end();
});

// The estimates are those of Kubernetes' own tests (apiserver, pkg/cel/library). What runs costs less: constants are worked out before.
void t.test('an expression costs what Kubernetes estimates and counts', (t) => {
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

void t.test('the fields of requests that are named like CEL keywords need no escape', (t) => {
  for (const [source, within] of [
    ['request.namespace == namespaceObject.metadata.namespace', conditionScope],
    ['namespaceObject.status.conditions.exists(one, one.reason == request.namespace)', conditionScope],
    ['request.resourceAttributes.namespace == "kube-system"', accessReviewScope],
  ] as const) {
    t.doesNotThrow(() => program(compileExpression(source, within)), source);
  }
  t.end();
});
