"""The commands of the manual's page "Routine tasks"."""

import re

from blackbox.servers import REPOSITORY

PAGE = (REPOSITORY / "docs/operating/routine.md").read_text()
#: The commands under each heading.
TASKS = dict(re.findall(r"(?m)^#+ (.*)\n(?:.*\n)*?```sh\n((?:.*\n)*?)```", PAGE))
#: The commands that every task begins with.
BEGIN = TASKS.pop("Routine tasks")
