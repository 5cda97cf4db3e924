/** Flotilla's own lint rules, an oxlint plugin. They reject checks that can't fail, and input without a limit. */

const isString = (node) => node.type === 'TemplateLiteral' || typeof node.value === 'string';

/** Returns `match` for the call `t.match(…)`. */
const assertionOf = ({ callee }) => (callee.object?.name === 't' ? callee.property.name : undefined);

/** Builds a rule from a function that returns the offending nodes of a call. */
const callRule = (message, offendersOf) => ({
  create(context) {
    const check = (call) => {
      for (const node of offendersOf(call)) context.report({ node, message });
    };
    return { CallExpression: check, NewExpression: check };
  },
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

const lastName = (node) => node?.name ?? node?.property?.name ?? node?.key?.name ?? '';
const isUnlimited = (node) =>
  ['Infinity', 'POSITIVE_INFINITY', 'MAX_SAFE_INTEGER', 'MAX_VALUE'].includes(lastName(node));

/** True for names such as `maxReceiveBytes`, `lineMaxLength` and `maxPayload`. */
const isInputLimit = (node) =>
  /max/i.test(lastName(node)) && /bytes|size|payload|stream|header|line|body/i.test(lastName(node));

const infiniteLimits = {
  create(context) {
    const check = (name, value) => {
      const isFallback = value?.type === 'LogicalExpression';
      if (!isUnlimited(isFallback ? value.right : value)) return;
      if (!isInputLimit(name) && !(isFallback && isInputLimit(value.left))) return;
      context.report({ node: value, message: 'A limit on input must be finite. See docs/limits.md.' });
    };
    return {
      AssignmentPattern: ({ left, right }) => check(left, right),
      AssignmentExpression: ({ left, right }) => check(left, right),
      VariableDeclarator: ({ id, init }) => check(id, init),
      Property: ({ key, value }) => check(key, value),
      PropertyDefinition: ({ key, value }) => check(key, value),
      CallExpression({ callee, arguments: [, limit] }) {
        if (lastName(callee) === 'readBytes') check({ name: 'maxBytes' }, limit);
      },
    };
  },
};

const hasOption = ({ arguments: all }, name) =>
  all.some(({ properties }) => properties?.some((one) => lastName(one) === name));

/** A decompressing stream has no option for a limit, so each use must say in a comment that disables this rule what bounds it. */
function unboundedDecompression(call) {
  const name = lastName(call.callee);
  const isStream =
    /^(create(Gunzip|Inflate|InflateRaw|Unzip|BrotliDecompress|ZstdDecompress)|Decompress(ionStream)?)$/.test(name);
  const isWhole = /^(gunzip|inflate|inflateRaw|unzip|brotliDecompress|zstdDecompress)(Sync)?$/.test(name);
  return isStream || (isWhole && !hasOption(call, 'maxOutputLength')) ? [call] : [];
}

function unboundedWebSockets(call) {
  if (lastName(call.callee) !== 'WebSocketServer') return [];
  return hasOption(call, 'maxPayload') && hasOption(call, 'autoPong') ? [] : [call];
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
    'finite-limit': infiniteLimits,
    'bounded-decompression': callRule(
      'Pass maxOutputLength. For a stream, disable this rule with a comment that says what bounds the output.',
      unboundedDecompression,
    ),
    'bounded-read': {
      create: (context) => ({
        ImportDeclaration({ source }) {
          if (!source.value.endsWith('stream/consumers')) return;
          context.report({ node: source, message: 'This reads without a limit. Use readBytes or readTail.' });
        },
      }),
    },
    'bounded-web-socket': callRule('Set maxPayload and autoPong: false, and use answerPings.', unboundedWebSockets),
  },
};
