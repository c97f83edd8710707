"""Decides whether a deferral would lose anything.

A deferral is an exception, and Airflow resumes the task in execute_complete(). So whatever the callers of execute() meant to do next,
such as run another job, would never happen, and the task would still succeed. Only their code tells a loop from a subclass that just
prepares its arguments. In any doubt, the answer is no, which only costs a worker's slot.
"""

import dis
import inspect
import threading
from types import FrameType

from airflow.sdk import BaseOperator

# Their code only passes on the result of execute().
_TRANSPARENT_MODULES = {__name__, "ha_dispatcher_airflow.operators", BaseOperator.__module__}
_RUNNER_OF_CALLBACKS = "airflow.sdk.execution_time.callback_runner"
# Other functions may be called by a loop that has no frame, such as map().
_ENTRY_POINTS = {"execute", "execute_complete"}
_WITHOUT_EFFECT = ("LOAD_CONST", "LOAD_FAST", "NOP", "POP_BLOCK", "POP_TOP", "STORE_FAST")


def can_skip_callers(*, completes: bool = False) -> bool:
    """Report whether the task has nothing left to do after the current call of execute().

    completes means that the task has its own execute_complete(), which stands in for the end of its execute(), but not for another job.
    """
    if threading.current_thread() is not threading.main_thread():
        return False
    can_skip = True
    frame = inspect.currentframe()
    while frame:
        module = frame.f_globals.get("__name__")
        can_skip = can_skip and (module in _TRANSPARENT_MODULES or _returns_next(frame) or (completes and _runs_no_other_job(frame)))
        # The frames beyond the last of these are those of Airflow's worker.
        if not can_skip and (module == _RUNNER_OF_CALLBACKS or isinstance(frame.f_locals.get("self"), BaseOperator)):
            return False
        frame = frame.f_back
    return True


def _returns_next(frame: FrameType) -> bool:
    if frame.f_code.co_name not in _ENTRY_POINTS:
        return False
    effects = (step.opname for step in _rest(frame) if not step.opname.startswith(_WITHOUT_EFFECT))
    return next(effects, "") in ("RETURN_VALUE", "RETURN_CONST")


def _runs_no_other_job(frame: FrameType) -> bool:
    rest = _rest(frame)
    loops = any("JUMP" in step.opname and step.argval <= frame.f_lasti for step in rest)
    return frame.f_code.co_name == "execute" and not loops and all(step.argval != "execute" for step in rest)


def _rest(frame: FrameType) -> list[dis.Instruction]:
    return [step for step in dis.get_instructions(frame.f_code) if step.offset > frame.f_lasti]
