/** Flotilla's own lint rules, an oxlint plugin. They reject checks that can't fail, scenarios that leave CI silently, and input without a limit. */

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

/** True if `node` or a node below it is wanted. It does not look into nodes whose type matches `except`. */
function contains(node, isWanted, except) {
  if (Array.isArray(node)) return node.some((one) => contains(one, isWanted, except));
  if (typeof node?.type !== 'string' || except?.test(node.type)) return false;
  const below = Object.keys(node).filter((key) => key !== 'parent' && (key !== 'key' || node.computed));
  return isWanted(node) || below.some((key) => contains(node[key], isWanted, except));
}

const calls = (node, pattern) => node.type === 'CallExpression' && pattern.test(lastName(node.callee));
const startsScenario = (node) =>
  calls(node, /^(test[A-Z]\w*|runAgain)$/) ||
  (node.type === 'CallExpression' && ['test', 'spawn'].includes(assertionOf(node)));
const asserts = (node) =>
  node.type === 'CallExpression' && ![undefined, 'comment', 'teardown', 'plan'].includes(assertionOf(node));
const passesTest = (node) => node.type === 'CallExpression' && node.arguments[0]?.name === 't';
const printsSkip = (node) => calls(node, /^(plan|skip)$/) || (node.type === 'Property' && lastName(node) === 'skip');
const leavesEarly = (node) =>
  node.type === 'ContinueStatement' ||
  (node.type === 'ReturnStatement' && (node.argument === null || node.argument.name === 'undefined'));
/** Returns the value of `skip` in an object literal, or its variable in a destructuring pattern. */
const findSkip = (node) => node?.properties?.find((one) => lastName(one) === 'skip')?.value;
const readsVariable = (node, name) =>
  lastName(node.object) === 'env' && (node.property.name ?? node.property.value) === name;

/** True for a value that says "nothing", or that can only choose between two pieces of code. */
const isSwitch = (node) =>
  typeof node.value === 'boolean' || node.type.includes('Function') || (node.elements ?? node.properties)?.length === 0;

/** Finds the ways in which a scenario neither runs nor prints a skip. It follows values through the variables of a file by their names. */
const hiddenScenarios = {
  create(context) {
    const report = (node, problem) =>
      context.report({
        node,
        message: `${problem} A scenario runs or is a listed skip: use tap's skip option, with fullSizeOnly or sampledTests.`,
      });
    const bySize = new Set(['sized', 'sampled', 'fullSizeOnly', 'fullSizeOnlyUnless']);
    const byProgram = new Set([
      'missingTools',
      'skipWithout',
      'hostsMissing',
      'controlPlaneMissing',
      'postgresMissing',
    ]);
    const byCi = new Set();
    const isSource = (node, names) =>
      (node.type === 'Identifier' && names.has(node.name)) || (names === byCi && readsVariable(node, 'CI'));
    // A table of scenarios may have sizes in its rows.
    const uses = (node, names) => contains(node, (one) => isSource(one, names), /Function|Object/);

    function checkBranches(condition, branches) {
      const hides = (isLeftOut) => contains(branches, isLeftOut) || contains(branches, leavesEarly, /Function/);
      const tests = (node) => startsScenario(node) || asserts(node) || passesTest(node);
      if (uses(condition, bySize) && hides(tests))
        report(condition, 'The size decides here whether something is tested.');
      else if (uses(condition, byCi) && hides(tests) && !contains(branches, printsSkip))
        report(condition, 'The variable CI decides here whether something is tested.');
      else if (uses(condition, byProgram) && hides(startsScenario) && !contains(branches, printsSkip))
        report(condition, 'Without the program, nothing says that a scenario did not run.');
    }
    function checkList(list, body) {
      const isFiltered = (node) => calls(node, /^filter$/) && uses(node.arguments[0]?.body, bySize);
      if ((uses(list, bySize) || contains(list, isFiltered)) && contains(body, startsScenario))
        report(list, 'The size decides which scenarios exist.');
    }

    return {
      Identifier(node) {
        if (node.name === 'isFullSize') report(node, 'Tests do not ask for the size.');
      },
      MemberExpression(node) {
        if (readsVariable(node, 'SIZE')) report(node, 'Tests do not ask for the size.');
      },
      ImportSpecifier({ imported, local }) {
        for (const names of [bySize, byProgram]) if (names.has(imported.name)) names.add(local.name);
      },
      VariableDeclarator({ id, init }) {
        const variables = (lastName(init) === 'env' && id.properties) || [];
        for (const variable of variables) {
          if (lastName(variable) === 'SIZE') report(id, 'Tests do not ask for the size.');
          if (lastName(variable) === 'CI') byCi.add((variable.value.left ?? variable.value).name);
        }
        // The result of an awaited call, such as a cluster of a certain size, says nothing about the size.
        if (init?.type === 'AwaitExpression') return;
        const { name } = findSkip(id) ?? id;
        for (const names of [bySize, byProgram, byCi]) if (name && uses([init, findSkip(init)], names)) names.add(name);
      },
      CallExpression({ callee, arguments: given }) {
        if (['map', 'flatMap', 'forEach'].includes(lastName(callee))) checkList(callee.object, given);
        if (callee.name !== 'sized') return;
        for (const { key, value } of given[0]?.properties ?? []) {
          if (value && (isSwitch(value) || (key.name === 'small' && value.value === 0)))
            report(value, 'This is a switch and not a size.');
        }
      },
      IfStatement: ({ test, consequent, alternate }) => checkBranches(test, [consequent, alternate]),
      ConditionalExpression: ({ test, consequent, alternate }) => checkBranches(test, [consequent, alternate]),
      LogicalExpression: ({ left, right }) => checkBranches(left, right),
      SwitchStatement: ({ discriminant, cases }) => checkBranches(discriminant, cases),
      ForOfStatement: ({ right, body }) => checkList(right, body),
    };
  },
};

export default {
  meta: { name: 'flotilla' },
  rules: {
    'no-dropped-error': callRule(
      'This drops any error. Assert on it with t.rejects, or use markHandled if the promise is awaited elsewhere.',
      identityHandlers,
    ),
    'expected-error': callRule('Any error passes this. Name the expected one.', withoutExpectedError),
    'no-empty-pattern': callRule('This matches any string or array. Use /^$/ or t.strictSame.', emptyPatterns),
    'no-hidden-scenario': hiddenScenarios,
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
