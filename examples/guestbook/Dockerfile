FROM python:3-slim
WORKDIR /app
# Dependencies come first, so that a change of the source leaves their layer as it is.
COPY requirements.txt .
RUN pip install --no-cache-dir --disable-pip-version-check -r requirements.txt
COPY . .
USER 65534
EXPOSE 8080
CMD ["python3", "app.py"]
