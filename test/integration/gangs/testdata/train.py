"""Fits y = w*x with DistributedDataParallel. Each rank has its own sample, so the result needs all of them.

Usage: train.py [SLOPE]. If /data exists, it saves a checkpoint there after each step. It waits halfway while /data/pause exists.
"""
import os
import sys
import time

import torch
import torch.distributed as dist

STEPS, CHECKPOINT = 20, "/data/checkpoint.pt"
slope = float(sys.argv[1]) if len(sys.argv) > 1 else 3.0

dist.init_process_group("gloo")
rank = dist.get_rank()
model = torch.nn.Linear(1, 1, bias=False, dtype=torch.float64)
torch.nn.init.zeros_(model.weight)
first = 0
if os.path.exists(CHECKPOINT):
    first, weights = torch.load(CHECKPOINT)
    model.load_state_dict(weights)
print("begins at step", first, flush=True)

parallel = torch.nn.parallel.DistributedDataParallel(model)
optimizer = torch.optim.SGD(parallel.parameters(), lr=0.01)
x = torch.tensor([[rank + 1.0]], dtype=torch.float64)
for step in range(first, STEPS):
    if step == STEPS // 2:
        print("halfway", flush=True)
        while os.path.exists("/data/pause"):
            time.sleep(0.1)
    optimizer.zero_grad()
    torch.nn.functional.mse_loss(parallel(x), slope * x).backward()
    optimizer.step()
    if rank == 0 and os.path.isdir("/data"):
        torch.save((step + 1, model.state_dict()), CHECKPOINT + ".new")
        os.replace(CHECKPOINT + ".new", CHECKPOINT)
print(f"weight {model.weight.item():.9f}", flush=True)
dist.barrier()
dist.destroy_process_group()
