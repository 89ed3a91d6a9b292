import { useId } from "preact/hooks";
import type { DataChoice, DataQuestion } from "../api/services";
import { Notice, Prose } from "../components";
import type { Flags } from "./commands";

/** The answers to a command's questions. If a choice has several that fit a question, the leader takes the first. */
const ways = ["keep", "leave", "share"] as const;

export const waysOf = (question: DataQuestion) => ways.filter((way) => question[way]);

/** answerOf returns the way that a choice takes for a question, or undefined if the question is open. */
export const answerOf = (question: DataQuestion, choice: DataChoice) => waysOf(question).find((way) => choice[way]);

/** dataFlags returns the flags that give a command the same answers. */
export const dataFlags = (choice: DataChoice): Flags => Object.fromEntries(ways.map((way) => [`${way}-data`, choice[way]]));

interface Props {
  question: DataQuestion;
  choice: DataChoice;
  onChange: (choice: DataChoice) => void;
}

/** Question lets the user choose what happens to some data. Like a flag, an answer counts for every question that it fits. */
export function Question({ question, choice, onChange }: Props) {
  const id = useId();
  const others = Object.fromEntries(ways.filter((way) => choice[way] && !question[way]).map((way) => [way, true]));
  return (
    <Notice title="This changes data">
      <div role="radiogroup" aria-labelledby={id}>
        <p id={id}>
          <Prose text={question.text} />
        </p>
        {waysOf(question).map((way) => (
          <label key={way} class="check data-answer">
            <input
              type="radio"
              name={id}
              checked={answerOf(question, choice) === way}
              onChange={() => onChange({ ...others, [way]: true })}
            />
            <span>
              <Prose text={question[way] ?? ""} />
            </span>
          </label>
        ))}
      </div>
    </Notice>
  );
}
