/** Follows the tail of a container's log. */
import type { Pod } from '@flotilla/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { pathOf, referenceTo } from '../../objects/kinds.ts';
import { Problems } from '../../parts/marks.tsx';
import { request } from '../../server/request.ts';
import { type Reader, useRepeated } from '../../server/use-repeated.ts';
import { useContainerChoice } from './container-choice.tsx';

/** Older output is dropped. */
const maxCharacters = 200_000;

const followLog: Reader<string> = async (path, show, signal) => {
  const { body } = await request(path, { signal });
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let text = '';
  for (let part = await reader?.read(); part?.done === false; part = await reader?.read()) {
    text = (text + part.value).slice(-maxCharacters);
    show(text);
  }
  show(text);
};

export function Logs({ pod }: { readonly pod: Pod }): VNode {
  const { container, choice } = useContainerChoice(pod);
  const [previous, setPrevious] = useState(false);
  const query = `container=${container}&previous=${previous}&follow=true&tailLines=1000`;
  const reading = useRepeated(`${pathOf(referenceTo(pod))}/log?${query}`, followLog);
  return (
    <section aria-label="Logs">
      <div class="bar">
        {choice}
        <label>
          <input type="checkbox" onChange={(event) => setPrevious(event.currentTarget.checked)} /> Before the last
          restart
        </label>
      </div>
      <Problems readings={[reading]} />
      <div class="screen log" role="log" tabIndex={0}>
        <pre>{reading.value}</pre>
      </div>
    </section>
  );
}
