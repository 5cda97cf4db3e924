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

/** True for `error.message`, `error.details` and `errorMessageOf(error)`. */
function isErrorText(node) {
  if (node?.type === 'CallExpression') return lastName(node.callee) === 'errorMessageOf';
  return /^(message|details)$/.test(node?.property?.name) && /error$|^cause$/i.test(lastName(node.object));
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
      (report) => ({
        CallExpression({ callee, arguments: [first] }) {
          const method = lastName(callee);
          if (/^(includes|startsWith|endsWith|match)$/.test(method) && isErrorText(callee.object)) report(callee);
          if (/^(test|exec)$/.test(method) && isErrorText(first)) report(first);
        },
        BinaryExpression: ({ operator, left }) => /^[!=]==$/.test(operator) && isErrorText(left) && report(left),
      }),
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
