/**
 * Lint rules that keep one home for each mechanism, as an oxlint plugin. Each ban names its replacement. An exception is
 * a disable comment with a reason, and the lint fails when such a comment is no longer needed.
 */

const lastName = (node) => node?.name ?? node?.property?.name ?? '';
const isLoop = ({ type }) => /^(For|ForOf|ForIn|While|DoWhile)Statement$/.test(type);
const isRace = ({ type, callee }) => type === 'CallExpression' && lastName(callee) === 'race';

/** Returns the closest ancestor of `node` in the same function for which `isWanted` holds. */
function findAround(node, isWanted) {
  for (let above = node.parent; above && !above.type.includes('Function'); above = above.parent)
    if (isWanted(above)) return above;
  return undefined;
}

const ban = (message, visitors) => ({ create: (context) => visitors((node) => context.report({ node, message })) });

/** Returns the value behind a default, an optional chain, or a method that only tidies a string. */
function unwrapText(node) {
  if (node?.type === 'ChainExpression') return unwrapText(node.expression);
  if (node?.type === 'LogicalExpression') return unwrapText(node.left);
  const isTidied =
    node?.type === 'CallExpression' && /^(trim|toLowerCase|replace|replaceAll|slice)$/.test(lastName(node.callee));
  return isTidied ? unwrapText(node.callee.object) : node;
}

/** True for `error.message`, `error.details` and `errorMessageOf(error)`. */
function isErrorText(node) {
  if (node?.type === 'CallExpression') return lastName(node.callee) === 'errorMessageOf';
  return /^(message|details)$/.test(node?.property?.name) && /error$|^cause$/i.test(lastName(node.object));
}

const isInside = (node, ancestor) => node === ancestor || (Boolean(node.parent) && isInside(node.parent, ancestor));

function findTextDecisions(report) {
  /** The variables that were initialized with a message. */
  const copies = [];
  const isMessage = (wrapped) => {
    const node = unwrapText(wrapped);
    if (isErrorText(node) || lastName(node) === 'message') return true;
    return copies.some(({ name, block }) => name !== undefined && name === node?.name && isInside(node, block));
  };
  const isProse = ({ type, value }) => type === 'TemplateLiteral' || (typeof value === 'string' && value !== '');
  return {
    VariableDeclarator({ id, init, parent }) {
      if (id.name && isMessage(init)) copies.push({ name: id.name, block: parent.parent });
      for (const { key, value } of id.properties ?? [])
        if (key?.name === 'message') copies.push({ name: (value.left ?? value).name, block: parent.parent });
    },
    CallExpression({ callee, arguments: [first] }) {
      const method = lastName(callee);
      if (/^(includes|startsWith|endsWith|match|matchAll|search|indexOf)$/.test(method) && isMessage(callee.object))
        report(callee);
      if (/^(test|exec)$/.test(method) && isMessage(first)) report(first);
    },
    BinaryExpression({ operator, left, right }) {
      // Comparing two messages only detects a change.
      if (/^[!=]==$/.test(operator) && (isErrorText(left) || (isMessage(left) && isProse(right)))) report(left);
    },
  };
}

/** True if `node` is a chain of calls such as `start.then(…).catch(…)`. */
function extendsPromise(node, start, sourceOf) {
  if (node.type !== 'CallExpression' || !/^(then|catch|finally)$/.test(lastName(node.callee))) return false;
  const { object } = node.callee;
  return object !== undefined && (sourceOf(object) === sourceOf(start) || extendsPromise(object, start, sourceOf));
}

export default {
  meta: { name: 'mechanisms' },
  rules: {
    'no-sleep-loop': ban('Use retry, poll or repeat of @flotilla/base, or watch with awaitCondition.', (report) => ({
      CallExpression(call) {
        if (/^(sleep|delay|setTimeout)$/.test(call.callee.name) && call.parent.type === 'AwaitExpression')
          if (findAround(call, isLoop)) report(call);
      },
    })),
    'no-sleep-race': ban('Use within of @flotilla/base.', (report) => ({
      CallExpression: (call) => call.callee.name === 'sleep' && findAround(call, isRace) && report(call),
    })),
    'no-retry-constant': ban("Pass the delay as retry's backoff, or name it after what it waits for.", (report) => ({
      VariableDeclarator: ({ id }) => id.name === 'retryMs' && report(id),
    })),
    'no-bare-yield': ban('Use createPacer, yieldToEventLoop or deferToEventLoop of @flotilla/base.', (report) => ({
      Identifier: (node) => node.name === 'setImmediate' && report(node),
    })),
    'no-error-text': ban(
      "Decide by the error's code. Only the adapter of an outside program may read its messages.",
      findTextDecisions,
    ),
    'no-promise-lock': {
      create: (context) => ({
        AssignmentExpression(node) {
          if (extendsPromise(node.right, node.left, (part) => context.sourceCode.getText(part)))
            context.report({ node, message: 'Use createLock or createKeyedLock of @flotilla/base.' });
        },
      }),
    },
  },
};
