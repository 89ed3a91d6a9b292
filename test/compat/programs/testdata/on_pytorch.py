"""torchrun on_pytorch.py GATE TASKS"""

import sys
from urllib.request import urlopen

import torch
from torch import distributed

gate, tasks = sys.argv[1], int(sys.argv[2])
distributed.init_process_group("gloo")
mine = range(1 + distributed.get_rank(), tasks + 1, distributed.get_world_size())
total = torch.tensor([int(urlopen(f"{gate}/task/{i}").read()) for i in mine]).square().sum()
distributed.all_reduce(total)
print("RESULT", total.item())
distributed.destroy_process_group()
