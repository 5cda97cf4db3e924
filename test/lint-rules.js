/** Flotilla's own lint rules, an oxlint plugin. Each one rejects a check that can't fail. */

const isString = (node) => node.type === 'TemplateLiteral' || typeof node.value === 'string';

/** Returns `match` for the call `t.match(…)`. */
const assertionOf = ({ callee }) => (callee.object?.name === 't' ? callee.property.name : undefined);

/** Builds a rule from a function that returns the offending nodes of a call. */
const callRule = (message, offendersOf) => ({
  create: (context) => ({
    CallExpression(call) {
      for (const node of offendersOf(call)) context.report({ node, message });
    },
  }),
});

function identityHandlers({ callee, arguments: [handler] }) {
  if (callee.property?.name !== 'catch' || handler?.body?.type !== 'Identifier') return [];
  return handler.body.name === handler.params[0]?.name ? [handler] : [];
}

/** tap takes a string in second place as the assertion's name. */
function withoutExpectedError(call) {
  const expected = call.arguments[1];
  return ['throws', 'rejects'].includes(assertionOf(call)) && (!expected || isString(expected)) ? [call] : [];
}

/** `t.match` looks for a substring, and both it and `t.has` ignore extra elements of an array. */
function emptyPatterns(call) {
  const assertion = assertionOf(call);
  const search = (node) => {
    if (node?.type === 'ObjectExpression') return node.properties.flatMap(({ value }) => search(value));
    if (node?.type === 'ArrayExpression') return node.elements.length === 0 ? [node] : node.elements.flatMap(search);
    return assertion === 'match' && node?.value === '' ? [node] : [];
  };
  return ['match', 'has', 'hasStrict'].includes(assertion) ? search(call.arguments[1]) : [];
}

export default {
  meta: { name: 'flotilla' },
  rules: {
    'no-dropped-error': callRule(
      'This drops any error. Assert on it with t.rejects, or use markHandled if the promise is awaited elsewhere.',
      identityHandlers,
    ),
    'expected-error': callRule('Any error passes this. Name the expected one.', withoutExpectedError),
    'no-empty-pattern': callRule('This matches any string or array. Use /^$/ or t.strictSame.', emptyPatterns),
  },
};
