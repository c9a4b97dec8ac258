import { change } from '../live';
import { Message } from '../ui';

/** Returns a dialog that explains a request, and sends it. */
export const confirm = (title: string, text: string, request: string, body?: object) => ({
  title,
  content: (
    <p>
      <Message text={text} />
    </p>
  ),
  action: () => change(request, body),
});
