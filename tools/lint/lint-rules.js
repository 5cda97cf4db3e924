/**
 * Flotilla's own lint rules, as an oxlint plugin. They reject assertions that cannot fail, tests that silently do not
 * run in CI, code that reads input without a size limit, removals that could cross a mount point, labels and
 * annotations that are not declared, and unquoted values in commands that users are told to run.
 */

const isString = (node) => node.type === 'TemplateLiteral' || typeof node.value === 'string';

/**
 * Returns the method name of a call on tap's `t`, such as `match` for `t.match(…)`. Returns undefined for other calls.
 */
const assertionOf = ({ callee }) => (callee.object?.name === 't' ? callee.property.name : undefined);

/**
 * Builds a lint rule that reports `message` for each node that `offendersOf` returns for a call or `new` expression.
 */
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

/**
 * Returns the call if it is a `t.throws` or `t.rejects` without an expected error. A string as the second argument does
 * not count, because tap takes it as the assertion's name.
 */
function withoutExpectedError(call) {
  const expected = call.arguments[1];
  return ['throws', 'rejects'].includes(assertionOf(call)) && (!expected || isString(expected)) ? [call] : [];
}

/**
 * Returns the empty strings and empty arrays in the pattern of a `t.match` or `t.has`. They match anything, because
 * `t.match` looks for a substring, and both assertions ignore extra array elements.
 */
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

/**
 * Returns true if a node's name looks like a limit on input, such as `maxReceiveBytes`, `lineMaxLength` or
 * `maxPayload`.
 */
const isInputLimit = (node) =>
  /max/i.test(lastName(node)) && /bytes|size|payload|stream|header|line|body/i.test(lastName(node));

const infiniteLimits = {
  create(context) {
    const check = (name, value) => {
      const isFallback = value?.type === 'LogicalExpression';
      if (!isUnlimited(isFallback ? value.right : value)) return;
      if (!isInputLimit(name) && !(isFallback && isInputLimit(value.left))) return;
      context.report({ node: value, message: 'A limit on input must be finite. See docs/reference/limits.md.' });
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

/**
 * Returns the call if it decompresses without `maxOutputLength`. Decompression streams are always reported, because
 * they have no such option. Each use of one must disable this rule with a comment that explains what bounds the output.
 */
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

/**
 * Returns true if `isWanted` holds for `node` or any of its descendants. Nodes whose type matches `except` are skipped
 * together with their descendants.
 */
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
/**
 * Returns the value of the property `skip` in an object literal, or the variable that it is bound to in a destructuring
 * pattern.
 */
const findSkip = (node) => node?.properties?.find((one) => lastName(one) === 'skip')?.value;
const readsVariable = (node, name) =>
  lastName(node.object) === 'env' && (node.property.name ?? node.property.value) === name;

/**
 * Returns true for a boolean, a function, or an empty array or object. As an argument of `sized`, such a value switches
 * code on or off instead of setting a size.
 */
const isSwitch = (node) =>
  typeof node.value === 'boolean' || node.type.includes('Function') || (node.elements ?? node.properties)?.length === 0;

/**
 * The rule `no-hidden-scenario`. It reports code through which a test can fail to run without being reported as
 * skipped, depending on the suite size, on `CI`, or on a missing program. It tracks these conditions through a file's
 * variables by name.
 */
const hiddenScenarios = {
  create(context) {
    const report = (node, problem) =>
      context.report({
        node,
        message: `${problem} A test must either run or be reported as skipped: use tap's skip option, with fullSizeOnly or sampledTests.`,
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
    // Do not look inside objects and functions, because a table of tests may legitimately use `sized` within its rows.
    const uses = (node, names) => contains(node, (one) => isSource(one, names), /Function|Object/);

    function checkBranches(condition, branches) {
      const hides = (isLeftOut) => contains(branches, isLeftOut) || contains(branches, leavesEarly, /Function/);
      const tests = (node) => startsScenario(node) || asserts(node) || passesTest(node);
      if (uses(condition, bySize) && hides(tests))
        report(condition, 'This condition skips a test depending on the suite size.');
      else if (uses(condition, byCi) && hides(tests) && !contains(branches, printsSkip))
        report(condition, 'This condition skips a test depending on the environment variable CI.');
      else if (uses(condition, byProgram) && hides(startsScenario) && !contains(branches, printsSkip))
        report(condition, 'This condition silently skips a test if a program is missing.');
    }
    function checkList(list, body) {
      const isFiltered = (node) => calls(node, /^filter$/) && uses(node.arguments[0]?.body, bySize);
      if ((uses(list, bySize) || contains(list, isFiltered)) && contains(body, startsScenario))
        report(list, 'This list of tests depends on the suite size.');
    }

    return {
      Identifier(node) {
        if (node.name === 'isFullSize') report(node, 'Tests must not read the suite size directly.');
      },
      MemberExpression(node) {
        if (readsVariable(node, 'SIZE')) report(node, 'Tests must not read the suite size directly.');
      },
      ImportSpecifier({ imported, local }) {
        for (const names of [bySize, byProgram]) if (names.has(imported.name)) names.add(local.name);
      },
      VariableDeclarator({ id, init }) {
        const variables = (lastName(init) === 'env' && id.properties) || [];
        for (const variable of variables) {
          if (lastName(variable) === 'SIZE') report(id, 'Tests must not read the suite size directly.');
          if (lastName(variable) === 'CI') byCi.add((variable.value.left ?? variable.value).name);
        }
        // Do not track the result of an awaited call. For example, a cluster that was started with a `sized` option
        // does not reveal the suite size.
        if (init?.type === 'AwaitExpression') return;
        const { name } = findSkip(id) ?? id;
        for (const names of [bySize, byProgram, byCi]) if (name && uses([init, findSkip(init)], names)) names.add(name);
      },
      CallExpression({ callee, arguments: given }) {
        if (['map', 'flatMap', 'forEach'].includes(lastName(callee))) checkList(callee.object, given);
        if (callee.name !== 'sized') return;
        for (const { key, value } of given[0]?.properties ?? []) {
          if (value && (isSwitch(value) || (key.name === 'small' && value.value === 0)))
            report(value, 'This value makes sized() turn code on or off instead of choosing a size.');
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

/** Matches a recursive removal in a command line, a shell script or a Perl script. */
const removalCommand =
  /\brm\s(?:[^\n;&|]*\s)?(?:-[dfv]*[rR]|--recursive)|\bfind\s.*\s-delete\b|\b(?:rmtree|remove_tree)\b/;

/** The rule `no-recursive-removal`. The options of Node's `rm` must be written out, so that the rule can read them. */
const recursiveRemovals = {
  create(context) {
    const message = 'This removal could cross a mount point. Use removeOwnTree, removeTree or removeTreeScript.';
    const names = new Set(['rm', 'rmSync', 'rmdir', 'rmdirSync']);
    const mayRecurse = ({ key, computed }) => !key || computed || (key.name ?? key.value) === 'recursive';
    const wordsOf = (node) => node?.elements?.flatMap(wordsOf) ?? (/^\S+$/.test(node?.value ?? '') ? node.value : '_');
    const checkText = (node, text) => {
      if (removalCommand.test(text)) context.report({ node, message });
    };
    return {
      ImportSpecifier({ imported, local }) {
        if (names.has(imported.name)) names.add(local.name);
      },
      CallExpression(node) {
        const [first, options] = node.arguments;
        if (typeof first?.value === 'string' && options?.elements)
          checkText(node, node.arguments.flatMap(wordsOf).join(' '));
        if (names.has(lastName(node.callee)) && options && (options.properties?.some(mayRecurse) ?? true))
          context.report({ node, message });
      },
      ArrayExpression: (node) => checkText(node, wordsOf(node).join(' ')),
      Literal: (node) => checkText(node, String(node.value)),
      TemplateLiteral: (node) => checkText(node, node.quasis.map(({ value }) => value.cooked).join('_')),
    };
  },
};

/** The rule `declared-key`. An API version such as `compose.flotilla.dev/v1alpha1` needs no declaration. */
const undeclaredKeys = {
  create(context) {
    const message = 'Use the constant for this name, or declare it as api/src/metadata-keys.ts describes.';
    const isDeclaration = ({ type, typeAnnotation }) =>
      type === 'TSSatisfiesExpression' && /^(Annotation|Label|QualifiedName)$/.test(lastName(typeAnnotation.typeName));
    const check = (node, text) => {
      if (/flotilla\.dev\/(?!v\d)/.test(text)) context.report({ node, message });
    };
    return {
      Literal(node) {
        if (!isDeclaration(node.parent)) check(node, String(node.value));
      },
      TemplateLiteral: (node) => check(node, node.quasis.map(({ value }) => value.cooked).join('_')),
    };
  },
};

/**
 * The parts of a template that are shell commands, with `\0` for each value and `\x01` for Flotilla's own command: a
 * command in backticks, a command at the start of a line or after a colon, and arguments that are prepared for one.
 */
const commandPatterns = [
  /`(?:\x01|(?:sudo|flotilla|compose|up|down|volume|backup|kubectl|etcdctl|docker|helm|restic|systemctl|journalctl|loginctl|kill|test|rm|mv|cp|chmod|chown|mkdir|mount|umount|ip|nft|sysctl|df|du|ls|cd|export) )[^`]*/g,
  /(?:^ *|\n *|: )(?:\x01|sudo |kubectl |etcdctl |flotilla (?:clusters|volume|backup|node|store|token|join) )[^`\n#]*/g,
  /^\0? *-(?:n|-[a-z-]+)[ =]\0(?:\0| -(?:n|-[a-z-]+)(?:[ =]\0)?)*(?<= .*)$/g,
];

/**
 * The rule `quoted-command`. A value counts as quoted if it comes from a function or a variable whose name says so,
 * such as `shellWord(name)` or `stateFlag`, or from a template, which is checked separately.
 */
const unquotedValues = {
  create(context) {
    const message = 'Users paste this command into a shell. Pass the value through shellWord.';
    const isQuoted = (node) =>
      node.type === 'ConditionalExpression'
        ? isQuoted(node.consequent) && isQuoted(node.alternate)
        : isString(node) ||
          /^(?:shellQuote|ownCommand|flags?To\w+|flags?|words?)$|(?:Flag|Word)s?$/.test(lastName(node.callee ?? node));
    return {
      TemplateLiteral({ quasis, expressions }) {
        const marks = expressions.map((node) => (node.name === 'ownCommand' ? '\x01' : '\0'));
        const text = quasis.map(({ value }, index) => value.cooked + (marks[index] ?? '')).join('');
        const spans = commandPatterns.flatMap((pattern) => [...text.matchAll(pattern)]);
        let offset = -1;
        for (const [index, node] of expressions.entries()) {
          offset += String(quasis[index].value.cooked).length + 1;
          const isInCommand = spans.some((span) => span.index <= offset && offset < span.index + span[0].length);
          if (isInCommand && !isQuoted(node)) context.report({ node, message });
        }
      },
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
    'expected-error': callRule('This assertion passes for any error. Pass the expected error.', withoutExpectedError),
    'no-empty-pattern': callRule('This matches any string or array. Use /^$/ or t.strictSame.', emptyPatterns),
    'no-hidden-scenario': hiddenScenarios,
    'no-recursive-removal': recursiveRemovals,
    'declared-key': undeclaredKeys,
    'quoted-command': unquotedValues,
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
