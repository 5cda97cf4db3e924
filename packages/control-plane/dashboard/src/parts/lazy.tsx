/** Lazy loading for components that depend on large libraries. Such a component is loaded when it is first rendered. */
import type { FunctionComponent } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { Notice } from './marks.tsx';

export function lazyComponent<Props extends object>(
  load: () => Promise<FunctionComponent<Props>>,
): FunctionComponent<Props> {
  const Failure = () => <Notice tone="bad">Failed to load this part of the page. Reload the page.</Notice>;
  let Loaded: FunctionComponent<Props> | undefined;
  return (props) => {
    const [, setIsSettled] = useState(false);
    const settle = (component: FunctionComponent<Props>): void => {
      Loaded = component;
      setIsSettled(true);
    };
    useEffect(() => void load().then(settle, () => settle(Failure)), []);
    return Loaded ? <Loaded {...props} /> : null;
  };
}
