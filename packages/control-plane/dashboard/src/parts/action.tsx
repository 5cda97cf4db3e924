/**
 * A button that changes the cluster after the user confirms in a dialog. The dialog stays open while the change is
 * running, and shows the error if it fails.
 */
import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Rejection, describeRequestError } from '../server/request.ts';
import { type Permission, useIsAllowed } from '../server/use-permissions.ts';
import type { Progress } from '../server/writes.ts';
import { Notice } from './marks.tsx';

interface Props {
  readonly verb: string;
  /** The text that follows the verb in the dialog's question, e.g. `Pod web` in "Delete Pod web?". */
  readonly subject: string;
  /** The button is shown only to a user who has this permission. */
  readonly needs: Permission;
  readonly isDestructive?: boolean;
  /** True if `run` ends when its signal is aborted. A single request can't be taken back once it has been sent. */
  readonly isStoppable?: boolean;
  readonly whyDisabled?: string | undefined;
  /**
   * The body of the dialog: a description of the consequences, and any form fields. It is mounted only while the dialog
   * is open.
   */
  readonly children: ComponentChildren;
  run(context: Progress & { readonly form: FormData }): Promise<void>;
}

export function Action(props: Props): VNode | null {
  const { verb, isDestructive, whyDisabled } = props;
  const [isOpen, setIsOpen] = useState(false);
  if (!useIsAllowed(props.needs)) return null;
  return (
    <>
      <button
        class={isDestructive ? 'bad' : undefined}
        disabled={whyDisabled !== undefined}
        title={whyDisabled}
        onClick={() => setIsOpen(true)}
      >
        {verb}
      </button>
      {isOpen && <Confirmation {...props} onClose={() => setIsOpen(false)} />}
    </>
  );
}

function Confirmation(props: Props & { onClose(): void }): VNode {
  const { verb, subject, isDestructive, isStoppable, children, run, onClose } = props;
  const dialog = useRef<HTMLDialogElement>(null);
  const [controller] = useState(() => new AbortController());
  const [state, setState] = useState<{ readonly tone: 'waiting' | 'bad'; readonly text: string }>();
  const isRunning = state?.tone === 'waiting';
  const closing = isRunning && isStoppable ? 'Stop' : 'Close';
  useLayoutEffect(() => {
    dialog.current?.showModal();
    return () => controller.abort();
  }, []);

  const confirm = async (form: FormData): Promise<void> => {
    const report = (text: string): void => setState({ tone: 'waiting', text });
    report(isStoppable ? 'Working…' : 'The request has been sent. Closing this dialog does not stop it.');
    try {
      await run({ form, report, signal: controller.signal });
      dialog.current?.close();
    } catch (error) {
      const isRefused = error instanceof Rejection && error.code < 500;
      setState({
        tone: 'bad',
        text: isRefused ? error.message : `The change may still take effect. ${describeRequestError(error)}`,
      });
    }
  };
  return (
    <dialog ref={dialog} aria-label={verb} onClose={onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void confirm(new FormData(event.currentTarget));
        }}
      >
        <h2>
          {verb} {subject}?
        </h2>
        {children}
        {state && <Notice tone={state.tone}>{state.text}</Notice>}
        <div class="buttons">
          <button type="button" onClick={() => dialog.current?.close()}>
            {state ? closing : 'Cancel'}
          </button>
          <button class={isDestructive ? 'primary bad' : 'primary'} disabled={isRunning}>
            {verb}
          </button>
        </div>
      </form>
    </dialog>
  );
}
