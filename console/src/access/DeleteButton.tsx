// Deletes the current page's resource after confirmation, then returns to its list.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { navigate } from "../router";
import { Button, Confirm, Name, toast } from "../ui";
import { listHref } from "./links";

export function DeleteButton(props: {
  resourceType: string;
  name: string;
  list: string;
  onDelete: () => Promise<void>;
  children: ComponentChildren;
}) {
  const [open, setOpen] = useState(false);
  const remove = async () => {
    await props.onDelete();
    toast(
      <>
        Deleted <Name value={props.name} />.
      </>,
    );
    navigate(listHref(props.list), { replace: true });
  };
  return (
    <>
      <Button icon="trash" onClick={() => setOpen(true)}>
        Delete {props.resourceType}
      </Button>
      {open && (
        <Confirm
          title={
            <>
              Delete <Name value={props.name} />?
            </>
          }
          action="Delete"
          onSubmit={remove}
          onClose={() => setOpen(false)}
        >
          <p>{props.children}</p>
        </Confirm>
      )}
    </>
  );
}
